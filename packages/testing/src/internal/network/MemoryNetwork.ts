/**
 * The simulated network of test clusters and simulations: a `RaftTransport` that delays, loses, duplicates
 * and reorders messages, with functions that let a test cut links and pause nodes. It runs on a test's clock
 * or on the simulator's.
 *
 * A _link_ is one direction between two nodes of one group. What happens to a message depends only on the
 * seed, the link, its settings, and how many messages were sent on that link before. So a run can be repeated
 * from its seed, in whatever order the fibers of the nodes run.
 *
 * This file decides only whether and when a message arrives. `MemoryTransport` opens the nodes and connects
 * them, which includes exchanging their _introductions_: the texts from which each side decides whether it
 * may talk to the other. `LinkFaults` has the settings of a link, and `Topology` records the cuts and
 * partitions.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import { MemoryTransport, RaftMessage } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import * as Timers from "../time/Timers.ts"
import { Rng, hashText } from "../Rng.ts"
import { type Direction, keyOf, Topology } from "./Topology.ts"
import {
  drawDelay,
  leavesMillis,
  type Link,
  type LinkSettings,
  lost,
  type Transmission,
  reliable
} from "./LinkFaults.ts"
import { raftMessageSize, type Traffic, TrafficCount, type TrafficFilter } from "./TrafficCount.ts"

/** Something that has happened to a message. */
export interface NetworkEvent {
  readonly _tag: "Sent" | "Delivered" | "Lost"
  readonly atMillis: number
  readonly from: NodeId
  readonly to: NodeId
  /** The position of the message among those that were sent on its link, from 0. */
  readonly number: number
  readonly message: RaftMessage.RaftMessage
  /** In a `Sent` event, when the message is to arrive. `undefined` if it is lost from the start. */
  readonly dueMillis?: number | undefined
}

export interface MemoryNetworkOptions {
  /** The source of all randomness. */
  readonly seed: string
  /** The initial settings of all links. Default: reliable, without delay. */
  readonly settings?: LinkSettings
  /**
   * Whether peers are notified when a node opens or closes, as they would be by a TCP connection. If so,
   * sending to a closed node also fails at once. Default: true.
   */
  readonly notifyLost?: boolean
  /** Called synchronously for each event, often from within `send`. It must be fast and must not throw. */
  readonly observe?: (event: NetworkEvent) => void
}

/** The network, and the functions that disturb it. All take effect immediately. */
export interface MemoryNetwork {
  readonly transport: RaftTransport["Service"]
  readonly layer: Layer.Layer<RaftTransport>
  /** Changes the settings of all links, including those with their own settings. */
  readonly configure: (settings: Partial<LinkSettings>) => void
  /** Changes the settings of one direction. */
  readonly configureLink: (direction: Direction, settings: Partial<LinkSettings>) => void
  /** Drops all messages from `from` to `to`, including those in transit. */
  readonly cut: (direction: Direction) => void
  readonly cutBoth: (one: NodeId, other: NodeId) => void
  /** Undoes a `cut` of this direction. */
  readonly repair: (direction: Direction) => void
  /** Cuts a node off from all others. */
  readonly isolate: (node: NodeId) => void
  /** Undoes `isolate`. */
  readonly rejoin: (node: NodeId) => void
  /** Only nodes of the same group reach each other. Nodes that are in no group form another group. */
  readonly partition: (groups: ReadonlyArray<ReadonlyArray<NodeId>>) => void
  /** Undoes all cuts, isolations and partitions. Settings and pauses remain. */
  readonly heal: () => void
  /** Like a suspended process: messages to and from the node wait until `resume`. */
  readonly pause: (node: NodeId) => void
  readonly resume: (node: NodeId) => void
  /**
   * Like a power failure: whatever the node sends from now on is lost, until it opens the transport again.
   */
  readonly silence: (node: NodeId) => void
  /**
   * Delivers a message to `to`, if that node is open, from a process that is not a node of this network. The
   * process first presents a copy of the receiver's own introduction, so that it passes for a member of the
   * same cluster.
   */
  readonly inject: (from: NodeId, to: NodeId, message: RaftMessage.RaftMessage) => void
  /**
   * Whether messages in this direction are lost. `Rpc` uses this and the next three members, so that the
   * calls of a service meet the same faults as messages. If one end is not a node of this network, such as a
   * client, pass its name as `external` (see `Topology.isCut`).
   */
  readonly isCut: (direction: Direction, external?: string) => boolean
  readonly settingsOf: (direction: Direction) => LinkSettings
  /** Whether `configureLink` has been called for this direction. */
  readonly hasOwnSettings: (direction: Direction) => boolean
  /** Calls `act` now, or when the node resumes. */
  readonly unlessPaused: (node: NodeId, act: () => void) => void
  /** The messages sent since the start or the last `resetTraffic`, including lost ones. */
  readonly traffic: (filter?: TrafficFilter) => Traffic
  readonly resetTraffic: () => void
  /** The number of messages in transit or waiting for a paused node. */
  readonly inFlight: () => number
}

/** At most this many messages and notifications wait for a paused node. Further ones are dropped. */
const maxWaitingActions = 100_000

/** With the setting `partBytes`, a message is divided into at most this many parts. */
const maxParts = 16

/** The sending side of a node, from when it opens the transport until it closes it. */
interface Sender {
  /** The node's links, by receiver. They outlive this record, so a restart does not reset them. */
  readonly links: Map<NodeId, Link>
  /** Set by `silence`. When the node opens again, it gets a new record. */
  isSilenced: boolean
}

/** Makes a network, which delivers messages until the scope closes. */
export const make: (options: MemoryNetworkOptions) => Effect.Effect<MemoryNetwork, never, Scope.Scope> =
  Effect.fnUntraced(function* (options) {
    const clock = yield* Clock.Clock
    const setTimer = yield* Timers.make

    const topology = new Topology()
    /** Shared by all links. `dispatch` resets it for each message. */
    const rng = new Rng()
    const observe = options.observe
    const notifiesPeers = options.notifyLost !== false
    /** The settings of all directions that have none of their own. `configure` replaces them. */
    let defaultSettings = options.settings ?? reliable
    /** The settings of the directions for which `configureLink` has been called, by `keyOf`. */
    const ownSettings = new Map<string, LinkSettings>()
    /** The links, by group, sender and receiver. A link is created for its first message. */
    const links = new Map<MemoryTransport.MemoryPeers, Map<NodeId, Map<NodeId, Link>>>()
    const senders = new Map<MemoryTransport.MemoryPeer, Sender>()
    const openPeers = new Set<MemoryTransport.MemoryPeer>()
    /** The paused nodes, each with the sends, deliveries and notifications that wait until it resumes. */
    const paused = new Map<NodeId, Array<() => void>>()
    /**
     * The paused nodes that may have missed a chance to connect, for example because another node has opened
     * or the topology has changed during their pause. They connect when they resume. Other nodes skip that
     * step, because it would report their existing connections as new ones.
     */
    const mayLackConnections = new Set<NodeId>()
    /**
     * The messages in transit, by their time of arrival. Those that arrive in the same millisecond share one
     * timer. So there are at most as many such timers as the longest delay has milliseconds, and a message
     * costs one look-up in this map.
     */
    const inTransit = new Map<number, Array<Transmission>>()

    // --- links ----------------------------------------------------------------------------------

    const senderOf = (peer: MemoryTransport.MemoryPeer): Sender =>
      getOrMake(senders, peer, () => {
        const bySender = getOrMake(links, peer.group, () => new Map<NodeId, Map<NodeId, Link>>())
        const ownLinks = getOrMake(bySender, peer.nodeId, () => new Map<NodeId, Link>())
        return { links: ownLinks, isSilenced: false }
      })

    const newLink = (group: MemoryTransport.MemoryPeers, { from, to }: Direction): Link => ({
      group,
      from,
      to,
      seed: hashText(`${options.seed}/${group.name}/${from}>${to}`),
      traffic: new TrafficCount(),
      settings: settingsOf({ from, to }),
      cut: topology.isCut({ from, to }),
      sent: 0,
      lastDueMillis: 0,
      busyUntilMillis: 0
    })

    const forEachLink = (visit: (link: Link) => void) => {
      for (const bySender of links.values()) {
        for (const byReceiver of bySender.values()) byReceiver.forEach(visit)
      }
    }

    const settingsOf = (direction: Direction): LinkSettings =>
      ownSettings.get(keyOf(direction)) ?? defaultSettings

    /** Each link keeps a copy of its settings, which must be updated after any of them have changed. */
    const refreshSettings = () =>
      forEachLink((link) => {
        link.settings = settingsOf(link)
      })

    /** Makes all nodes that are paused now look for new connections when they resume. */
    const postponeConnections = () => {
      for (const node of paused.keys()) mayLackConnections.add(node)
    }

    /**
     * Runs a change of `topology`, updates the links, and connects the nodes that can now reach each other.
     */
    const changeTopology = (change: () => void) => {
      change()
      postponeConnections()
      forEachLink((link) => {
        link.cut = topology.isCut(link)
      })
      for (const peer of openPeers) {
        for (const other of reachable(peer)) MemoryTransport.connect(peer, other)
      }
    }

    /**
     * The nodes with which `peer` could connect now: one of the two would dial the other, neither is paused,
     * and neither direction is cut.
     */
    const reachable = (peer: MemoryTransport.MemoryPeer): ReadonlyArray<MemoryTransport.MemoryPeer> =>
      Array.from(peer.group.nodes.values()).filter(
        (other) =>
          MemoryTransport.linked(other, peer) &&
          !paused.has(peer.nodeId) &&
          !paused.has(other.nodeId) &&
          !topology.isCut({ from: peer.nodeId, to: other.nodeId }) &&
          !topology.isCut({ from: other.nodeId, to: peer.nodeId })
      )

    const report = (
      _tag: NetworkEvent["_tag"],
      { link, message, number }: Transmission,
      dueMillis?: number
    ) =>
      observe?.({
        _tag,
        atMillis: clock.currentTimeMillisUnsafe(),
        from: link.from,
        to: link.to,
        number,
        message,
        dueMillis
      })

    // --- delivery -------------------------------------------------------------------------------

    const unlessPaused = (node: NodeId, act: () => void) => {
      const waiting = paused.get(node)
      if (waiting === undefined) act()
      else if (waiting.length < maxWaitingActions) waiting.push(act)
    }

    /**
     * Hands over a message that has arrived. It is lost if its link is cut now, or if its receiver is closed
     * or cannot be connected. If the receiver is paused, all of that is checked again when it resumes.
     */
    const deliver = (transmission: Transmission): void => {
      const { link, message } = transmission
      const receiver = link.group.nodes.get(link.to)
      if (link.cut || receiver === undefined) {
        report("Lost", transmission)
      } else if (paused.has(link.to)) {
        unlessPaused(link.to, () => deliver(transmission))
      } else if (!ensureConnected(link, receiver)) {
        report("Lost", transmission)
      } else {
        report("Delivered", transmission)
        receiver.handler.onMessage(link.from, message)
      }
    }

    /**
     * Connects the two ends of a link if necessary, and returns whether a message may pass. It may also pass
     * if the sender has closed, because what a node has sent before it closed can still arrive.
     */
    const ensureConnected = ({ from, group }: Link, receiver: MemoryTransport.MemoryPeer): boolean => {
      const sender = group.nodes.get(from)
      return sender === undefined || MemoryTransport.connect(sender, receiver)
    }

    /**
     * Delivers a message at the given time, or immediately if that has come. If other messages are queued for
     * the same millisecond, it always joins them, so that it does not overtake them.
     */
    const deliverAt = (dueMillis: number, transmission: Transmission) => {
      const nowMillis = clock.currentTimeMillisUnsafe()
      const queued = inTransit.get(dueMillis)
      if (queued !== undefined) {
        queued.push(transmission)
      } else if (dueMillis <= nowMillis) {
        deliver(transmission)
      } else {
        inTransit.set(dueMillis, [transmission])
        setTimer(dueMillis - nowMillis, () => deliverDue(dueMillis))
      }
    }

    const deliverDue = (dueMillis: number): void => {
      const queued = inTransit.get(dueMillis) ?? []
      // A delivery may send a message without delay. That is appended to this list, and this loop delivers it
      // too. So the list is removed only afterwards.
      for (const transmission of queued) deliver(transmission)
      inTransit.delete(dueMillis)
    }

    /**
     * Returns the time at which a message will arrive, and records on its link that it is under way. Later
     * messages may have to wait for it, if the link's bandwidth is limited or the link keeps messages in
     * order.
     */
    const reserveArrival = (transmission: Transmission, delayMillis: number): number => {
      const { link } = transmission
      const nowMillis = clock.currentTimeMillisUnsafe()
      const earliestMillis = leavesMillis(transmission, nowMillis) + delayMillis
      const dueMillis = link.settings.inOrder ? Math.max(earliestMillis, link.lastDueMillis) : earliestMillis
      link.lastDueMillis = dueMillis
      return dueMillis
    }

    /**
     * On a link with limited bandwidth, a long message arrives in parts. This tells the receiver of each part
     * but the last, at the time when it arrives, as the TCP transport does. The receiver counts that as
     * contact with the sender, whose heartbeats are stuck behind the message.
     */
    const reportParts = ({ link, message }: Transmission, dueMillis: number): void => {
      const { bytesPerSecond, partBytes } = link.settings
      if (bytesPerSecond === undefined) return
      const size = raftMessageSize(message)
      const bytesPerPart =
        partBytes === undefined ? RaftMessage.contactBytes : Math.max(partBytes, size / maxParts)
      const onPart = () => {
        const receiver = link.group.nodes.get(link.to)
        if (!link.cut && receiver !== undefined && ensureConnected(link, receiver))
          receiver.handler.onReceiving?.(link.from)
      }
      const untilDueMillis = dueMillis - clock.currentTimeMillisUnsafe()
      for (let bytesLeft = size - bytesPerPart; bytesLeft > 0; bytesLeft -= bytesPerPart) {
        const restTakesMillis = (1000 * bytesLeft) / bytesPerSecond
        setTimer(Math.ceil(untilDueMillis - restTakesMillis), () => unlessPaused(link.to, onPart))
      }
    }

    /**
     * Puts a message on its link: draws whether it is lost, delayed or duplicated, and schedules its arrival.
     */
    const dispatch = (link: Link, message: RaftMessage.RaftMessage) => {
      const number = link.sent
      link.sent += 1
      const transmission = { link, number, message }
      link.traffic.add(message)

      // Everything is drawn before the first delivery, because a delivery may send further messages, which
      // reset the shared generator.
      const isReply = RaftMessage.isReply(message._tag)
      rng.reset(link.seed, number)
      const delayMillis = drawDelay(rng, link.settings, isReply)
      const isDuplicated = rng.happens(link.settings.duplication)
      const duplicateDelayMillis = isDuplicated ? drawDelay(rng, link.settings, isReply) : lost

      if (link.cut || delayMillis === lost) {
        report("Sent", transmission)
        report("Lost", transmission)
      } else {
        const dueMillis = reserveArrival(transmission, delayMillis)
        report("Sent", transmission, dueMillis)
        reportParts(transmission, dueMillis)
        deliverAt(dueMillis, transmission)
      }
      // A duplicate may arrive even if the original is lost.
      if (!link.cut && duplicateDelayMillis !== lost)
        deliverAt(reserveArrival(transmission, duplicateDelayMillis), transmission)
    }

    /**
     * Called for each message that a node sends. Returns `false` if the sender can tell that the message will
     * not arrive. For a message that the link loses, it returns `true`.
     */
    const carry = (
      from: MemoryTransport.MemoryPeer,
      to: NodeId,
      message: RaftMessage.RaftMessage
    ): boolean => {
      const sender = senderOf(from)
      if (sender.isSilenced || to === from.nodeId) return false
      const receiver = from.group.nodes.get(to)
      // An open receiver may have dialed the sender. A closed one must be among the sender's own peers.
      const isKnown = receiver === undefined ? from.peers.has(to) : MemoryTransport.linked(from, receiver)
      if (!isKnown) return false
      const link = getOrMake(sender.links, to, () => newLink(from.group, { from: from.nodeId, to }))
      // With notifications, the sender knows that the receiver has closed, unless a cut link hides that.
      if (receiver === undefined && notifiesPeers && !link.cut) return false
      if (paused.has(from.nodeId)) unlessPaused(from.nodeId, () => dispatch(link, message))
      else dispatch(link, message)
      return true
    }

    // --- connections ----------------------------------------------------------------------------

    /** Tells the peers of a node that it has closed. The news does not cross a cut link. */
    const notifyPeersLost = (peer: MemoryTransport.MemoryPeer) => {
      for (const other of peer.group.nodes.values()) {
        if (!MemoryTransport.linked(other, peer) || topology.isCut({ from: peer.nodeId, to: other.nodeId }))
          continue
        unlessPaused(other.nodeId, () => other.handler.onPeerLost(peer.nodeId))
      }
    }

    /** Connects a node to `others`. If notifications are on, it reports each connection at both ends. */
    const connectAndNotify = (peer: MemoryTransport.MemoryPeer, others = reachable(peer)) => {
      postponeConnections()
      for (const other of others) {
        const isConnected = MemoryTransport.connect(peer, other)
        if (!isConnected || !notifiesPeers) continue
        peer.handler.onPeerFound?.(other.nodeId)
        other.handler.onPeerFound?.(peer.nodeId)
      }
    }

    const transport = MemoryTransport.makeWith({
      carry,
      opened: (peer) => {
        openPeers.add(peer)
        connectAndNotify(peer)
      },
      // As over TCP, a new member is dialed at once, without waiting for the first message to it.
      peersChanged: (peer) => {
        const added = reachable(peer).filter((other) => !peer.connected.has(other))
        if (added.length > 0) connectAndNotify(peer, added)
      },
      closed: (peer) => {
        openPeers.delete(peer)
        senders.delete(peer)
        if (notifiesPeers) notifyPeersLost(peer)
      }
    })

    // --- control ---------------------------------------------------------------------------------------

    return {
      transport,
      layer: Layer.succeed(RaftTransport, transport),
      configure: (changed) => {
        defaultSettings = { ...defaultSettings, ...changed }
        for (const [key, own] of ownSettings) ownSettings.set(key, { ...own, ...changed })
        refreshSettings()
      },
      configureLink: (direction, changed) => {
        ownSettings.set(keyOf(direction), { ...settingsOf(direction), ...changed })
        refreshSettings()
      },
      cut: (direction) => changeTopology(() => topology.cut(direction)),
      cutBoth: (one, other) =>
        changeTopology(() => {
          topology.cut({ from: one, to: other })
          topology.cut({ from: other, to: one })
        }),
      repair: (direction) => changeTopology(() => topology.repair(direction)),
      isolate: (node) => changeTopology(() => topology.isolate(node)),
      rejoin: (node) => changeTopology(() => topology.rejoin(node)),
      partition: (groups) => changeTopology(() => topology.partition(groups)),
      heal: () => changeTopology(() => topology.heal()),
      pause: (node) => {
        if (!paused.has(node)) paused.set(node, [])
      },
      resume: (node) => {
        const waiting = paused.get(node) ?? []
        paused.delete(node)
        for (const act of waiting) act()
        if (!mayLackConnections.has(node)) return
        mayLackConnections.delete(node)
        for (const peer of openPeers) if (peer.nodeId === node) connectAndNotify(peer)
      },
      silence: (node) => {
        for (const group of links.keys()) {
          const peer = group.nodes.get(node)
          if (peer !== undefined) senderOf(peer).isSilenced = true
        }
      },
      inject: (from, to, message) => {
        for (const group of links.keys()) {
          const receiver = group.nodes.get(to)
          if (receiver === undefined) continue
          unlessPaused(to, () => {
            const { introduce, onIntroduced, onMessage } = receiver.handler
            if (introduce !== undefined) onIntroduced?.(from, introduce(from))
            onMessage(from, message)
          })
        }
      },
      isCut: (direction, external) => topology.isCut(direction, external),
      settingsOf,
      hasOwnSettings: (direction) => ownSettings.has(keyOf(direction)),
      unlessPaused,
      traffic: ({ from, tag, to } = {}) => {
        const sum = { messages: 0, bytes: 0 }
        forEachLink((link) => {
          const isSelected =
            (from === undefined || from === link.from) && (to === undefined || to === link.to)
          if (isSelected) link.traffic.addTo(sum, tag)
        })
        return sum
      },
      resetTraffic: () => forEachLink(({ traffic }) => traffic.clear()),
      inFlight: () => totalLength(inTransit) + totalLength(paused)
    }
  })

const totalLength = (lists: ReadonlyMap<unknown, ReadonlyArray<unknown>>): number => {
  let sum = 0
  for (const list of lists.values()) sum += list.length
  return sum
}

const getOrMake = <K, V>(map: Map<K, V>, key: K, makeValue: () => V): V => {
  const existing = map.get(key)
  if (existing !== undefined) return existing
  const made = makeValue()
  map.set(key, made)
  return made
}
