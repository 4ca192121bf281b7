/**
 * A cluster without fibers, real clocks or sockets, on which `Script.ts` plays its scenarios. It consists of
 * `SimulatedNode`s, which run the library's real Raft rules (pure functions from a state and an event to the
 * next state), and a list of the messages in flight between them.
 *
 * Nothing happens by itself. The caller decides which message arrives next, which timer fires, which disk
 * finishes a write and which node crashes, so a script can describe a scenario step by step. The same goes
 * for vote requests, appends and snapshot chunks: a real node sends them on its own, but here the caller asks
 * for them.
 */
import * as Election from "@effect-raft/core/internal/raft/consensus/Election"
import * as Membership from "@effect-raft/core/internal/raft/model/Membership"
import type * as NodeState from "@effect-raft/core/internal/raft/consensus/NodeState"
import * as CatchUp from "@effect-raft/core/internal/raft/consensus/CatchUp"
import * as Snapshotting from "@effect-raft/core/internal/raft/consensus/Snapshotting"
import { emptyState } from "@effect-raft/core/internal/raft/ports/StoredState"
import type { Event } from "@effect-raft/core/internal/raft/consensus/Event"
import type { ResolvedConfig } from "@effect-raft/core/internal/raft/model/ResolvedConfig"
import type * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { SnapshotMeta } from "@effect-raft/core/LogEntry"
import { SimulatedNode, type Turn } from "./SimulatedNode.ts"

/** One sent message. Envelopes are compared by identity, so two equal messages can be in flight at once. */
export interface Envelope {
  readonly from: NodeId
  readonly to: NodeId
  readonly message: RaftMessage
}

/** Watches the cluster, for example to check invariants or to write a trace. */
export interface Observer {
  /** A node has handled one event, and has not yet carried out the resulting actions. */
  readonly onTurn?: (turn: Turn) => void
  readonly onSend?: (envelope: Envelope, sender: SimulatedNode) => void
  /** The receiver is about to handle a message. A message that is delivered twice is reported twice. */
  readonly onDelivered?: (envelope: Envelope) => void
  /** A message was dropped, or its receiver was down when it arrived. */
  readonly onLost?: (envelope: Envelope) => void
  readonly onRestart?: (node: SimulatedNode) => void
}

export interface Options {
  readonly membership: Membership.Membership
  /** Nodes that belong to no cluster yet, and wait to be added. */
  readonly spares?: ReadonlyArray<NodeId>
  readonly config: ResolvedConfig
  /** The initial log and hard state of each node, by its id. A node that is not listed has an empty disk. */
  readonly stored?: Readonly<Record<string, RaftStorage.StoredState>>
  /** The initial snapshot of each node that has one, by the node's id. */
  readonly snapshots?: Readonly<Record<string, SnapshotMeta>>
  /** Supplies the numbers in [0, 1) with which the nodes randomize their election timeouts. */
  readonly jitter: () => number
  readonly observers: ReadonlyArray<Observer>
}

export class PureCluster {
  /** The time on the monotonic clock and the wall clock of every node. Only the caller advances it. */
  nowMillis = 0
  readonly nodes: ReadonlyArray<SimulatedNode>
  /** Messages that were sent and have not arrived, oldest first. */
  inFlight: Array<Envelope> = []
  private readonly observers: ReadonlyArray<Observer>
  /** Identifies the last snapshot chunk that was sent on each link, such as "n1>n2". See `sendSnapshot`. */
  private readonly lastChunkByLink = new Map<string, string>()

  constructor(options: Options) {
    this.observers = options.observers
    const members = Membership.allMembers(options.membership).map(({ id }) => id)
    const spares = options.spares ?? []
    this.nodes = [...members, ...spares].map(
      (id) =>
        new SimulatedNode({
          id,
          peers: [...members, ...spares],
          config: options.config,
          membership: members.includes(id) ? options.membership : Membership.none,
          stored: options.stored?.[id] ?? emptyState(),
          snapshot: options.snapshots?.[id],
          readings: () => ({
            nowMillis: this.nowMillis,
            wallMillis: this.nowMillis,
            jitter: options.jitter()
          }),
          send: ({ to, message }) => this.send(id, to, message),
          onTurn: (turn) => {
            for (const observer of this.observers) observer.onTurn?.(turn)
          }
        })
    )
  }

  node(id: string): SimulatedNode {
    const node = this.nodes.find((candidate) => candidate.id === id)
    if (node === undefined) throw new Error(`There is no node ${id}`)
    return node
  }

  /**
   * Hands a message to its receiver, or drops it if the receiver is down. With `staysInFlight`, the network
   * has duplicated the message, so it remains in flight in either case and can be delivered again.
   */
  deliver(envelope: Envelope, { staysInFlight } = { staysInFlight: false }): void {
    const { from, to, message } = envelope
    const receiver = this.node(to)
    if (!receiver.isUp) {
      if (!staysInFlight) this.drop(envelope)
      return
    }
    if (!staysInFlight) this.remove(envelope)
    for (const observer of this.observers) observer.onDelivered?.(envelope)
    receiver.handle({ _tag: "Received", from, message })
  }

  drop(envelope: Envelope): void {
    this.remove(envelope)
    for (const observer of this.observers) observer.onLost?.(envelope)
  }

  private remove(envelope: Envelope): void {
    this.inFlight = this.inFlight.filter((other) => other !== envelope)
  }

  /** Lets a node handle an event, unless the node is down. */
  handleIfUp(node: SimulatedNode, event: Event): void {
    if (node.isUp) node.handle(event)
  }

  restart(node: SimulatedNode): void {
    node.restart()
    for (const observer of this.observers) observer.onRestart?.(node)
  }

  /**
   * Sends `peer` the vote or pre-vote request that the node has for it, if any. Returns whether it sent one.
   */
  requestVote(node: SimulatedNode, peer: NodeId): boolean {
    const request = node.isUp ? Election.voteRequestFor(node.state, peer) : undefined
    if (request !== undefined) this.send(node.id, peer, request)
    return request !== undefined
  }

  /** The node sends `peer` the next append that is due. Returns whether there was one. */
  replicate(node: SimulatedNode, peer: NodeId): boolean {
    return node.isUp && node.sendAppend(peer, (message) => this.send(node.id, peer, message))
  }

  /**
   * If the node is a leader and `peer` needs its snapshot, sends the next chunk that the peer has not
   * acknowledged. Returns whether it sent one.
   */
  sendSnapshot(node: SimulatedNode, peer: NodeId): boolean {
    const { newest, bytes } = node.snapshots
    const { role, config, currentTerm: term } = node.state
    if (!node.isUp || newest === undefined || role._tag !== "Leader") return false
    // A real leader might read the missing entries from its disk (a "page"). This one always sends the
    // snapshot.
    if (!CatchUp.needsPageOrSnapshot(node.state, peer)) return false
    const offset = Snapshotting.transferProgressOf(node.state, peer, newest.meta)?.offset
    if (offset === undefined) return false

    // A chunk is not sent again on each call, but it may have been lost. Its key therefore includes the
    // number of heartbeats, so that an unacknowledged chunk is repeated once after each heartbeat.
    const link = `${node.id}>${peer}`
    const chunkKey = `${roleAndTerm(node.state)} ${newest.meta.id} ${offset} ${role.heartbeatCount}`
    if (this.lastChunkByLink.get(link) === chunkKey) return false
    this.lastChunkByLink.set(link, chunkKey)

    this.send(node.id, peer, {
      _tag: "InstallSnapshot",
      term,
      snapshot: newest.meta,
      sizeBytes: bytes.byteLength,
      offset,
      data: bytes.subarray(offset, offset + config.snapshotChunkBytes)
    })
    return true
  }

  private send(from: NodeId, to: NodeId, message: RaftMessage): void {
    const envelope = { from, to, message }
    for (const observer of this.observers) observer.onSend?.(envelope, this.node(from))
    this.inFlight.push(envelope)
  }
}

/**
 * A text such as "Leader 3", for the keys under which sent messages are remembered. A real node starts new
 * fibers when its role or term changes, and those don't know what the earlier ones have sent.
 */
export const roleAndTerm = (state: NodeState.NodeState): string => `${state.role._tag} ${state.currentTerm}`
