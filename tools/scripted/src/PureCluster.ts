/**
 * A cluster without fibers, clocks or sockets: some nodes, and a list of the messages between them. Nothing
 * happens by itself: the test selects which message arrives next, which timer fires, which disk finishes a
 * write and which node loses its power. So a script can describe a case step by step.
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

export interface Envelope {
  readonly from: NodeId
  readonly to: NodeId
  readonly message: RaftMessage
}

/** Is called for each event, message and restart. A message that is delivered twice is reported twice. */
export interface Observer {
  readonly onTurn?: (turn: Turn) => void
  readonly onSend?: (envelope: Envelope, sender: SimulatedNode) => void
  readonly onDelivered?: (envelope: Envelope) => void
  readonly onLost?: (envelope: Envelope) => void
  readonly onRestart?: (node: SimulatedNode) => void
}

export interface Options {
  readonly membership: Membership.Membership
  /** Nodes that belong to no cluster yet, and wait to be added. */
  readonly spares?: ReadonlyArray<NodeId>
  readonly config: ResolvedConfig
  /** The initial contents of the disks, by default nothing. */
  readonly stored?: Readonly<Record<string, RaftStorage.StoredState>>
  readonly snapshots?: Readonly<Record<string, SnapshotMeta>>
  readonly jitter: () => number
  readonly observers: ReadonlyArray<Observer>
}

export class PureCluster {
  nowMillis = 0
  readonly nodes: ReadonlyArray<SimulatedNode>
  /** Messages that were sent and have not arrived, oldest first. */
  inFlight: Array<Envelope> = []
  private readonly observers: ReadonlyArray<Observer>
  /** The chunk of a snapshot that was last sent from one node to another. */
  private readonly chunks = new Map<string, string>()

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
   * A message arrives, if its receiver is up. It stays in flight as well where `again`: the network
   * duplicated it.
   */
  deliver(envelope: Envelope, options: { readonly again: boolean } = { again: false }): void {
    const { from, to, message } = envelope
    const receiver = this.node(to)
    if (!receiver.isUp) return options.again ? undefined : this.drop(envelope)
    if (!options.again) this.remove(envelope)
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

  happens(node: SimulatedNode, event: Event): void {
    if (node.isUp) node.handle(event)
  }

  restart(node: SimulatedNode): void {
    node.restart()
    for (const observer of this.observers) observer.onRestart?.(node)
  }

  /** The node's vote fiber for `peer` looks at the state once. Returns whether it sent a request. */
  ask(node: SimulatedNode, peer: NodeId): boolean {
    const request = node.isUp ? Election.voteRequestFor(node.state, peer) : undefined
    if (request !== undefined) this.send(node.id, peer, request)
    return request !== undefined
  }

  /** The node sends `peer` the next append that is due. Returns whether there was one. */
  replicate(node: SimulatedNode, peer: NodeId): boolean {
    return node.isUp && node.sendAppend(peer, (message) => this.send(node.id, peer, message))
  }

  /**
   * The node's snapshot sender for `peer` looks at the state once, and sends the next chunk that the peer has
   * not got; again with every heartbeat, because it may be lost. Returns whether it sent something.
   */
  sendSnapshot(node: SimulatedNode, peer: NodeId): boolean {
    const { newest, bytes } = node.snapshots
    const { role, config, currentTerm: term } = node.state
    if (!node.isUp || newest === undefined || role._tag !== "Leader") return false
    if (!CatchUp.needsPageOrSnapshot(node.state, peer)) return false
    const offset = Snapshotting.transferProgressOf(node.state, peer, newest.meta)?.offset
    const chunk = `${roleName(node.state)} ${newest.meta.id} ${offset} ${role.heartbeatCount}`
    if (offset === undefined || this.chunks.get(`${node.id}>${peer}`) === chunk) return false
    this.chunks.set(`${node.id}>${peer}`, chunk)
    const data = bytes.subarray(offset, offset + config.snapshotChunkBytes)
    const { meta: snapshot } = newest
    const sizeBytes = bytes.byteLength
    this.send(node.id, peer, { _tag: "InstallSnapshot", term, snapshot, sizeBytes, offset, data })
    return true
  }

  private send(from: NodeId, to: NodeId, message: RaftMessage): void {
    const envelope = { from, to, message }
    for (const observer of this.observers) observer.onSend?.(envelope, this.node(from))
    this.inFlight.push(envelope)
  }
}

/** Identifies the Scope of a role, with which the fibers of the role end. */
export const roleName = (state: NodeState.NodeState): string => `${state.role._tag} ${state.currentTerm}`
