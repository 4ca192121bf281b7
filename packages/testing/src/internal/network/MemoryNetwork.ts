/**
 * The simulated network of test clusters and simulations: a `RaftTransport` that delays, loses, duplicates
 * and reorders messages, with functions that let a test cut links and pause nodes. It runs on a test's clock
 * or on the simulator's.
 *
 * A _link_ is one direction between two nodes of one group. What happens to a message depends only on the
 * seed, the link, its settings, and how many messages were sent on that link before. So a run can be repeated
 * from its seed, in whatever order the fibers of the nodes run.
 *
 * The network decides only whether and when a message arrives. `MemoryTransport` opens the nodes and connects
 * them, which includes exchanging their introductions (their descriptions of themselves).
 *
 * This file joins the network's parts, each of which has its own state:
 *
 * - `Topology` records the cuts and partitions.
 * - `Links` has the links and their settings, which `LinkFaults` defines.
 * - `Pauses` holds back what a paused node would do.
 * - `Delivery` has the messages in transit.
 * - `Connections` decides when nodes connect, and tells them of their peers.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import { MemoryTransport, type RaftMessage } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import * as Timers from "../time/Timers.ts"
import * as Connections from "./Connections.ts"
import * as Delivery from "./Delivery.ts"
import { type LinkSettings, reliable } from "./LinkFaults.ts"
import * as Links from "./Links.ts"
import * as Pauses from "./Pauses.ts"
import { type Direction, Topology } from "./Topology.ts"
import type { Traffic, TrafficFilter } from "./TrafficCount.ts"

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
  readonly observe?: (event: Delivery.NetworkEvent) => void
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

/** Makes a network, which delivers messages until the scope closes. */
export const make: (options: MemoryNetworkOptions) => Effect.Effect<MemoryNetwork, never, Scope.Scope> =
  Effect.fnUntraced(function* (options) {
    const clock = yield* Clock.Clock
    const setTimer = yield* Timers.make

    const topology = new Topology()
    const notifiesPeers = options.notifyLost !== false
    const links = Links.make(options.seed, options.settings ?? reliable, topology)
    const pauses = Pauses.make()
    const delivery = Delivery.make({ clock, setTimer, pauses, observe: options.observe })
    const connections = Connections.make({ topology, pauses, notifiesPeers })

    /**
     * Runs a change of `topology`, updates the links, and connects the nodes that can now reach each other.
     */
    const changeTopology = (change: () => void) => {
      change()
      links.refreshCuts()
      connections.onTopologyChanged()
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
      const sender = links.senderOf(from)
      if (sender.isSilenced || to === from.nodeId) return false
      const receiver = from.group.nodes.get(to)
      // An open receiver may have dialed the sender. A closed one must be among the sender's own peers.
      const isKnown = receiver === undefined ? from.peers.has(to) : MemoryTransport.linked(from, receiver)
      if (!isKnown) return false
      const link = links.linkTo(sender, to)
      // With notifications, the sender knows that the receiver has closed, unless a cut link hides that.
      if (receiver === undefined && notifiesPeers && !link.cut) return false
      if (pauses.nodes.has(from.nodeId))
        pauses.unlessPaused(from.nodeId, () => delivery.dispatch(link, message))
      else delivery.dispatch(link, message)
      return true
    }

    const transport = MemoryTransport.makeWith({
      carry,
      opened: connections.onOpened,
      peersChanged: connections.onPeersChanged,
      closed: (peer) => {
        links.forgetSender(peer)
        connections.onClosed(peer)
      }
    })

    return {
      transport,
      layer: Layer.succeed(RaftTransport, transport),
      configure: links.configure,
      configureLink: links.configureLink,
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
      pause: pauses.pause,
      resume: (node) => {
        pauses.resume(node)
        connections.onResumed(node)
      },
      silence: (node) => {
        for (const group of links.groups()) {
          const peer = group.nodes.get(node)
          if (peer !== undefined) links.senderOf(peer).isSilenced = true
        }
      },
      inject: (from, to, message) => {
        for (const group of links.groups()) {
          const receiver = group.nodes.get(to)
          if (receiver === undefined) continue
          pauses.unlessPaused(to, () => {
            const { introduce, onIntroduced, onMessage } = receiver.handler
            if (introduce !== undefined) onIntroduced?.(from, introduce(from))
            onMessage(from, message)
          })
        }
      },
      isCut: (direction, external) => topology.isCut(direction, external),
      settingsOf: links.settingsOf,
      hasOwnSettings: links.hasOwnSettings,
      unlessPaused: pauses.unlessPaused,
      traffic: links.traffic,
      resetTraffic: links.resetTraffic,
      inFlight: () => delivery.inTransitCount() + pauses.waitingCount()
    }
  })
