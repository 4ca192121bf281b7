/**
 * A simulated network with faults that can be repeated.
 *
 * Clusters run over it under a test's clock or a simulator's. The delay, loss or duplication of a message
 * depends only on the seed, the link and the message's number on it. So a run can be repeated from its seed,
 * in whatever order the fibers of the nodes run. `LinkFaults` has the settings, `Topology` the partitions.
 *
 * Messages that arrive in the same millisecond share one timer. So there are at most as many timers as the
 * longest delay has milliseconds, and a message costs one look-up in a map.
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

/** An event of a message. `number` counts the messages of its link from 0. */
export interface NetworkEvent {
  readonly _tag: "Sent" | "Delivered" | "Lost"
  readonly atMillis: number
  readonly from: NodeId
  readonly to: NodeId
  readonly number: number
  readonly message: RaftMessage.RaftMessage
  /** When a message that was sent will arrive, unless something prevents it. */
  readonly dueMillis?: number | undefined
}

export interface MemoryNetworkOptions {
  /** The source of all randomness. */
  readonly seed: string
  /** The initial settings of all links. Default: reliable, without delay. */
  readonly settings?: LinkSettings
  /**
   * Whether peers are notified when a node opens or closes, as by a TCP connection, and no longer send to a
   * closed node. Default: true.
   */
  readonly notifyLost?: boolean
  /** Called for each event of a message, within `send`. Must be fast and must not throw. */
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
  /** Like a power failure: messages from the node are lost until it opens again. */
  readonly silence: (node: NodeId) => void
  /**
   * Delivers a message from a process that is not a node of this network to `to`, if that is open. The
   * process introduces itself like `to`, and so as a member of the same cluster.
   */
  readonly inject: (from: NodeId, to: NodeId, message: RaftMessage.RaftMessage) => void
  /**
   * The state of a link, for the calls of a service (see `Rpc`). One of its ends may be `external`, which
   * means that it is not a node of this network.
   */
  readonly isCut: (direction: Direction, external?: string) => boolean
  readonly settingsOf: (direction: Direction) => LinkSettings
  /** Whether `configureLink` was called for it. */
  readonly hasOwnSettings: (direction: Direction) => boolean
  /** Calls `act` now, or when the node resumes. */
  readonly unlessPaused: (node: NodeId, act: () => void) => void
  /** The messages sent since the start or the last `resetTraffic`, including lost ones. */
  readonly traffic: (filter?: TrafficFilter) => Traffic
  readonly resetTraffic: () => void
  /** The number of messages in transit or waiting for a paused node. */
  readonly inFlight: () => number
}

/** A paused node keeps at most this many waiting messages; further ones are lost. */
const maxHeldMessages = 100_000

/** The sending side of an open node. */
interface Sender {
  /** Its links by receiver, including those of earlier runs. */
  readonly links: Map<NodeId, Link>
  isSilenced: boolean
}

/** Makes a network, which delivers messages until the scope closes. */
export const make: (options: MemoryNetworkOptions) => Effect.Effect<MemoryNetwork, never, Scope.Scope> =
  Effect.fnUntraced(function* (options) {
    const clock = yield* Clock.Clock
    const setTimer = yield* Timers.make

    const topology = new Topology()
    const rng = new Rng()
    const observe = options.observe
    const ownSettings = new Map<string, LinkSettings>()
    const links = new Map<MemoryTransport.MemoryPeers, Map<NodeId, Map<NodeId, Link>>>()
    const senders = new Map<MemoryTransport.MemoryPeer, Sender>()
    const open = new Set<MemoryTransport.MemoryPeer>()
    const held = new Map<NodeId, Array<() => void>>()
    /**
     * Paused nodes during whose pause a node has opened or a link has changed. They connect when they resume.
     */
    const mayLackConnections = new Set<NodeId>()
    const due = new Map<number, Array<Transmission>>()
    let settings = options.settings ?? reliable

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

    const eachLink = (change: (link: Link) => void) => {
      for (const bySender of links.values()) {
        for (const byReceiver of bySender.values()) byReceiver.forEach(change)
      }
    }

    const settingsOf = (direction: Direction): LinkSettings => ownSettings.get(keyOf(direction)) ?? settings

    const refreshSettings = () =>
      eachLink((link) => {
        link.settings = settingsOf(link)
      })

    const postponeConnections = () => held.forEach((_, node) => mayLackConnections.add(node))

    const changeTopology = (change: () => void) => {
      change()
      postponeConnections()
      eachLink((link) => {
        link.cut = topology.isCut(link)
      })
      for (const peer of open) reachable(peer).forEach((other) => MemoryTransport.connect(peer, other))
    }

    /** The nodes to which a node can be connected now. */
    const reachable = (peer: MemoryTransport.MemoryPeer): ReadonlyArray<MemoryTransport.MemoryPeer> =>
      Array.from(peer.group.nodes.values()).filter(
        (other) =>
          MemoryTransport.linked(other, peer) &&
          !held.has(peer.nodeId) &&
          !held.has(other.nodeId) &&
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
      const waiting = held.get(node)
      if (waiting === undefined) act()
      else if (waiting.length < maxHeldMessages) waiting.push(act)
    }

    const deliver = (transmission: Transmission): void => {
      const { link, message } = transmission
      const receiver = link.group.nodes.get(link.to)
      if (link.cut || receiver === undefined) {
        report("Lost", transmission)
      } else if (held.has(link.to)) {
        unlessPaused(link.to, () => deliver(transmission))
      } else if (!isConnected(link, receiver)) {
        report("Lost", transmission)
      } else {
        report("Delivered", transmission)
        receiver.handler.onMessage(link.from, message)
      }
    }

    /** Messages that a node sent before it closed may still arrive. */
    const isConnected = ({ from, group }: Link, receiver: MemoryTransport.MemoryPeer): boolean => {
      const sender = group.nodes.get(from)
      return sender === undefined || MemoryTransport.connect(sender, receiver)
    }

    const deliverAt = (dueMillis: number, transmission: Transmission) => {
      const nowMillis = clock.currentTimeMillisUnsafe()
      const together = due.get(dueMillis)
      if (together !== undefined) {
        together.push(transmission)
      } else if (dueMillis <= nowMillis) {
        deliver(transmission)
      } else {
        due.set(dueMillis, [transmission])
        setTimer(dueMillis - nowMillis, () => deliverDue(dueMillis))
      }
    }

    const deliverDue = (dueMillis: number): void => {
      const together = due.get(dueMillis) ?? []
      // A delivery may send a message without delay, which is then appended to this list.
      for (const transmission of together) deliver(transmission)
      due.delete(dueMillis)
    }

    const dueMillisOf = (transmission: Transmission, delayMillis: number): number => {
      const { link } = transmission
      const nowMillis = clock.currentTimeMillisUnsafe()
      const arrivesMillis = leavesMillis(transmission, nowMillis) + delayMillis
      const dueMillis = link.settings.inOrder ? Math.max(arrivesMillis, link.lastDueMillis) : arrivesMillis
      link.lastDueMillis = dueMillis
      return dueMillis
    }

    /** Reports the parts of a long message to its receiver, at the times at which they arrive. */
    const reportParts = ({ link, message }: Transmission, dueMillis: number): void => {
      const { bytesPerSecond, partBytes } = link.settings
      if (bytesPerSecond === undefined) return
      const size = raftMessageSize(message)
      const contactBytes = partBytes === undefined ? RaftMessage.contactBytes : Math.max(partBytes, size / 16)
      const onPart = () => {
        const receiver = link.group.nodes.get(link.to)
        if (!link.cut && receiver !== undefined && isConnected(link, receiver))
          receiver.handler.onReceiving?.(link.from)
      }
      const waitMillis = dueMillis - clock.currentTimeMillisUnsafe()
      for (let left = size - contactBytes; left > 0; left -= contactBytes)
        setTimer(Math.ceil(waitMillis - (1000 * left) / bytesPerSecond), () => unlessPaused(link.to, onPart))
    }

    const dispatch = (link: Link, message: RaftMessage.RaftMessage) => {
      const number = link.sent++
      const transmission = { link, number, message }
      link.traffic.add(message)
      const reply = RaftMessage.isReply(message._tag)
      rng.reset(link.seed, number)
      const delayMillis = drawDelay(rng, link.settings, reply)
      // The duplicate is drawn before the delivery, because a delivery may send messages and so reset the
      // generator.
      const isDuplicated = rng.happens(link.settings.duplication)
      const duplicateDelayMillis = isDuplicated ? drawDelay(rng, link.settings, reply) : lost
      const dueMillis = link.cut || delayMillis === lost ? undefined : dueMillisOf(transmission, delayMillis)
      report("Sent", transmission, dueMillis)
      if (dueMillis === undefined) report("Lost", transmission)
      else {
        reportParts(transmission, dueMillis)
        deliverAt(dueMillis, transmission)
      }
      if (!link.cut && duplicateDelayMillis !== lost)
        deliverAt(dueMillisOf(transmission, duplicateDelayMillis), transmission)
    }

    const carry = (
      from: MemoryTransport.MemoryPeer,
      to: NodeId,
      message: RaftMessage.RaftMessage
    ): boolean => {
      const sender = senderOf(from)
      if (sender.isSilenced) return false
      const receiver = from.group.nodes.get(to)
      const known =
        to !== from.nodeId &&
        (receiver === undefined ? from.peers.has(to) : MemoryTransport.linked(from, receiver))
      if (!known) return false
      const link = getOrMake(sender.links, to, () => newLink(from.group, { from: from.nodeId, to }))
      // With notifications a node knows that the receiver is closed.
      if (receiver === undefined && options.notifyLost !== false && !link.cut) return false
      if (held.has(from.nodeId)) unlessPaused(from.nodeId, () => dispatch(link, message))
      else dispatch(link, message)
      return true
    }

    const notifyPeersLost = (peer: MemoryTransport.MemoryPeer) => {
      for (const other of peer.group.nodes.values()) {
        if (!MemoryTransport.linked(other, peer) || topology.isCut({ from: peer.nodeId, to: other.nodeId }))
          continue
        unlessPaused(other.nodeId, () => other.handler.onPeerLost(peer.nodeId))
      }
    }

    const notifyPeersFound = (peer: MemoryTransport.MemoryPeer, others = reachable(peer)) => {
      postponeConnections()
      for (const other of others) {
        if (!MemoryTransport.connect(peer, other) || options.notifyLost === false) continue
        peer.handler.onPeerFound?.(other.nodeId)
        other.handler.onPeerFound?.(peer.nodeId)
      }
    }

    const transport = MemoryTransport.makeWith({
      carry,
      opened: (peer) => {
        open.add(peer)
        notifyPeersFound(peer)
      },
      // As over TCP, a new member is dialled at once, and not only for the first message to it.
      peersChanged: (peer) => {
        const added = reachable(peer).filter((other) => !peer.connected.has(other))
        if (added.length > 0) notifyPeersFound(peer, added)
      },
      closed: (peer) => {
        open.delete(peer)
        senders.delete(peer)
        if (options.notifyLost !== false) notifyPeersLost(peer)
      }
    })

    // --- control ---------------------------------------------------------------------------------------

    return {
      transport,
      layer: Layer.succeed(RaftTransport, transport),
      configure: (changed) => {
        settings = { ...settings, ...changed }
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
        if (!held.has(node)) held.set(node, [])
      },
      resume: (node) => {
        const waiting = held.get(node) ?? []
        held.delete(node)
        for (const act of waiting) act()
        if (!mayLackConnections.delete(node)) return
        for (const peer of open) if (peer.nodeId === node) notifyPeersFound(peer)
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
        eachLink((link) => {
          if ((from ?? link.from) === link.from && (to ?? link.to) === link.to) link.traffic.addTo(sum, tag)
        })
        return sum
      },
      resetTraffic: () => eachLink(({ traffic }) => traffic.clear()),
      inFlight: () => total(due) + total(held)
    }
  })

const total = (lists: ReadonlyMap<unknown, ReadonlyArray<unknown>>): number => {
  let sum = 0
  for (const list of lists.values()) sum += list.length
  return sum
}

const getOrMake = <K, V>(map: Map<K, V>, key: K, makeValue: () => V): V => {
  let value = map.get(key)
  if (value === undefined) map.set(key, (value = makeValue()))
  return value
}
