/**
 * One node without fibers: the rules, and a disk that finishes writes when the test says so.
 *
 * It does what the actor does with fibers: it writes in sequence, sends some messages only after a write is
 * durable, and loses everything else in a crash.
 */
import * as Configurations from "@effect-raft/core/internal/raft/consensus/Configurations"
import * as FirstElection from "@effect-raft/core/internal/raft/consensus/FirstElection"
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import * as NodeState from "@effect-raft/core/internal/raft/consensus/NodeState"
import * as RaftLog from "@effect-raft/core/internal/raft/consensus/RaftLog"
import * as Replication from "@effect-raft/core/internal/raft/consensus/Replication"
import * as Snapshotting from "@effect-raft/core/internal/raft/consensus/Snapshotting"
import * as Transition from "@effect-raft/core/internal/raft/consensus/Transition"
import type {
  Action,
  KeepSnapshotChunk,
  Persist,
  SendWhenDurable
} from "@effect-raft/core/internal/raft/consensus/Action"
import { applyBatch } from "@effect-raft/core/internal/raft/ports/StoredState"
import type { Event } from "@effect-raft/core/internal/raft/consensus/Event"
import type { ResolvedConfig } from "@effect-raft/core/internal/raft/model/ResolvedConfig"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { Membership } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RaftMessage } from "@effect-raft/core/RaftMessage"
import type { SnapshotMeta } from "@effect-raft/core/LogEntry"
import { storeOf } from "./Build.ts"
import { SimulatedSnapshots } from "./SimulatedSnapshots.ts"

/** Sends a message to another node. */
export type Send = (envelope: { readonly to: NodeId; readonly message: RaftMessage }) => void

/** A handled event, with the states before and after it and the actions. */
export interface Turn {
  readonly node: SimulatedNode
  readonly event: Event
  readonly before: NodeState.NodeState
  readonly after: NodeState.NodeState
  readonly actions: ReadonlyArray<Action>
}

export interface Options {
  readonly id: NodeId
  /** All nodes that may ever connect to this one. */
  readonly peers: ReadonlyArray<NodeId>
  readonly config: ResolvedConfig
  readonly succession?: NodeState.NodeState["succession"]
  readonly membership: Membership
  readonly stored: RaftStorage.StoredState
  /** The snapshot before the stored log. */
  readonly snapshot?: SnapshotMeta | undefined
  readonly readings: () => NodeState.Readings
  readonly send: Send
  /** Called after each event, before any of its messages leaves. */
  readonly onTurn: (turn: Turn) => void
}

export class SimulatedNode {
  readonly id: NodeId
  /** The log and the hard state that a crash leaves. */
  readonly stored: RaftStorage.StoredState
  readonly snapshots: SimulatedSnapshots
  /**
   * The terms of the entries that a crash leaves, from index 1 on. For compacted entries they are those of
   * the snapshot.
   */
  readonly storedTerms: Array<number>
  /** The state machine: the terms of all applied entries. A crash removes it. */
  machine: Array<number>
  state: NodeState.NodeState
  isUp = true
  /** Writes that are not yet on the disk, in order. */
  unwritten: Array<Persist> = []
  private held: Array<SendWhenDurable> = []
  private restarts = 0
  private readonly options: Options

  constructor(options: Options) {
    this.id = options.id
    this.options = options
    this.stored = options.stored
    this.snapshots = new SimulatedSnapshots(options.snapshot)
    this.storedTerms = [
      ...(this.snapshots.newest?.terms ?? []),
      ...options.stored.blocks.flatMap(termsOfBlock)
    ]
    this.state = this.initialState()
    this.machine = [...(this.snapshots.newest?.terms ?? [])]
  }

  /** The term that a crash leaves at an index, in the log or in the snapshot. */
  durableTermAt(index: number): number | undefined {
    const { newest } = this.snapshots
    return newest !== undefined && index <= newest.meta.lastIndex
      ? newest.terms[index - 1]
      : this.storedTerms[index - 1]
  }

  /** The terms of the log after it was reconciled with the snapshot at the start. */
  termsAtStart(): Array<number> {
    const terms = [...this.storedTerms]
    terms.length = Math.min(terms.length, this.state.log.lastIndex)
    this.snapshots.putBefore(terms, this.state.log.base)
    return terms
  }

  /** `appliedIndex` is lower than its default for a state machine that lags. */
  handle(event: Event, appliedIndex: number = this.machine.length): void {
    const before = this.state
    const actions: Array<Action> = []
    const emit = (action: Action) => void actions.push(action)
    const state = Transition.apply(before, event, {
      ...this.options.readings(),
      appliedIndex: LogIndex.LogIndex.make(appliedIndex),
      emit
    })
    this.state = state
    this.options.onTurn({ node: this, event, before, after: state, actions })
    for (const action of actions) this.carryOut(action)
    this.applyCommitted()
    if (event._tag === "Persisted") this.release(event.writeSeq)
  }

  /** Sends `peer` the next append that is due. Returns whether one was. */
  sendAppend(peer: NodeId, send: (message: RaftMessage) => void): boolean {
    const { state } = this
    const progress = NodeState.isLeader(state) ? state.role.progress.get(peer) : undefined
    if (!NodeState.isLeader(state) || progress === undefined) return false
    const next = Replication.nextAppend(state, peer, progress)
    if (next === undefined) return false
    this.state = {
      ...state,
      role: { ...state.role, progress: state.role.progress.with(peer, next.progress) }
    }
    send(next.message)
    return true
  }

  /** The disk finishes the next `count` writes and reports them with one event. */
  write(count: number): void {
    const written = this.takeWrites(count)
    if (written !== undefined) {
      this.handle({ _tag: "Persisted", writeSeq: written.writeSeq, lastIndex: written.lastIndex })
    }
  }

  /** Begins to write a snapshot of the machine. Returns whether there was something new to write. */
  takeSnapshot(): boolean {
    const lastIndex = this.machine.length
    const lastTerm = this.machine[lastIndex - 1]
    if (lastTerm === undefined || lastIndex <= (this.state.snapshot?.lastIndex ?? 0)) return false
    const meta = {
      id: `${this.id}-${lastIndex}-${this.restarts}`,
      lastIndex: lastIndex as LogIndex.LogIndex,
      lastTerm: lastTerm as SnapshotMeta["lastTerm"],
      lastTimestampMillis: this.options.readings().wallMillis,
      termStartMillis: 0,
      membership: Configurations.at(this.state.configurations, lastIndex as LogIndex.LogIndex)
    }
    return this.snapshots.begin(meta, this.machine)
  }

  /** The disk finishes the oldest unfinished snapshot and reports it. */
  finishSnapshot(): void {
    const finished = this.snapshots.finish()
    if (finished !== undefined) this.handle(finished)
  }

  /** The node crashes. The first `surviving` unfinished writes are on the disk nevertheless. */
  crash(surviving: number, options: { readonly keepsSnapshots: boolean } = { keepsSnapshots: false }): void {
    this.snapshots.crash(options)
    this.takeWrites(surviving)
    this.unwritten = []
    this.held = []
    this.isUp = false
  }

  restart(): void {
    this.restarts++
    this.state = this.initialState()
    this.machine = [...(this.snapshots.newest?.terms ?? [])]
    this.isUp = true
  }

  private carryOut(action: Action): void {
    if (action._tag === "Persist") this.unwritten.push(action)
    if (action._tag === "SendNow") this.options.send(action)
    if (action._tag === "SendWhenDurable") this.held.push(action)
    if (action._tag === "KeepSnapshotChunk") this.keepChunk(action)
    if (action._tag === "RestoreMachine") this.machine = [...(this.snapshots.newest?.terms ?? [])]
  }

  /** Like the actor, it replies to the leader only in a durable term. */
  private keepChunk({ from, chunk }: KeepSnapshotChunk): void {
    const offset = this.snapshots.keep(from, chunk)
    const { durability, currentTerm: term } = this.state
    if (offset === undefined || durability.hardStateSeq > durability.durableSeq) return
    const news = { snapshotId: chunk.snapshot.id, offset, matchIndex: LogIndex.zero }
    this.options.send({ to: from, message: { _tag: "InstallSnapshotReply", term, ...news } })
  }

  private applyCommitted(): void {
    const { commitIndex, log } = this.state
    while (this.machine.length < commitIndex) {
      const next = (this.machine.length + 1) as LogIndex.LogIndex
      const term = next > log.base.index ? RaftLog.termAt(log, next) : undefined
      if (term === undefined) throw new Error(`${this.id} has no entry ${next} to apply`)
      this.machine.push(term)
    }
  }

  private release(writeSeq: number): void {
    const due = this.held.filter((held) => held.writeSeq <= writeSeq)
    this.held = this.held.filter((held) => held.writeSeq > writeSeq)
    for (const envelope of due) this.options.send(envelope)
  }

  private takeWrites(count: number): Persist | undefined {
    const taken = this.unwritten.splice(0, count)
    for (const write of taken) this.store(write)
    return taken[taken.length - 1]
  }

  private store(write: RaftStorage.WriteBatch): void {
    const problem =
      RaftStorage.validateBatch(RaftStorage.extentOf(this.stored), write) ??
      RaftStorage.validateBase(write, this.snapshots.newest?.meta)
    if (problem !== undefined) throw new Error(`The disk of ${this.id} refuses a write: ${problem}`)
    applyBatch(this.stored, write)
    if (write.truncateFrom !== undefined) {
      this.storedTerms.length = Math.min(this.storedTerms.length, write.truncateFrom - 1)
    }
    if (write.base !== undefined) this.snapshots.putBefore(this.storedTerms, write.base)
    for (const block of write.blocks) this.storedTerms.push(...termsOfBlock(block))
  }

  private initialState(): NodeState.NodeState {
    const readings = this.options.readings()
    const recovered = NodeState.initial({
      self: this.options.id,
      storeId: storeOf(this.id),
      config: this.options.config,
      succession: this.options.succession,
      membership: this.options.membership,
      hardState: this.stored.hardState,
      base: this.stored.base,
      blocks: this.stored.blocks,
      committed: this.stored.committed,
      snapshot: this.snapshots.newest?.meta,
      firstRequestId: this.restarts * 1_000_000,
      readings
    })
    // Scripts have no handshakes, so a node knows the stores of all others from its start.
    const stores = new Map([this.id, ...this.options.peers].map((id) => [id, storeOf(id)]))
    const reconciled = Snapshotting.reconcile({ ...recovered, stores }, (action) => this.carryOut(action))
    return FirstElection.atStart(reconciled, readings)
  }
}

const termsOfBlock = (block: LogEntry.EntryBlock): Array<number> =>
  LogEntry.entries(block).map((entry): number => entry.term)
