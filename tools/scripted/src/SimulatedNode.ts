/**
 * A Raft node that a test drives step by step. `PureCluster` connects several of them, and the `Harness` of
 * the core's consensus tests wraps a single one.
 *
 * The _rules_, the pure functions of the core's `consensus` folder, are the real ones. They take a state and
 * an event, and produce a new state and _actions_, such as "write this" or "send that". In a real node, a
 * fiber called the _actor_ carries out the actions. This class takes its place, without fibers, and fakes the
 * rest:
 *
 * - The disk finishes writes in order, and only when the test calls `finishWrites` or `finishSnapshot`.
 * - A message that depends on a write is held back until that write is durable.
 * - The state machine only records the term of each entry that it applies. In Raft, an index and a term
 *   identify an entry, so that is enough to compare nodes.
 * - A crash loses the held messages, and those unfinished writes that the test does not let survive.
 *
 * The node throws if the rules ask for an invalid write, or commit an entry that the log lacks.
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
import { storeIdOf } from "./Build.ts"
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
  /** The order in which the voters start elections. By default, they are ordered by their ids. */
  readonly succession?: NodeState.NodeState["succession"]
  /** The membership to use if neither the log nor the snapshot contains one. */
  readonly membership: Membership
  /** The initial contents of the disk. The node changes this object in place. */
  readonly stored: RaftStorage.StoredState
  /** The snapshot that is on the disk at the start. */
  readonly snapshot?: SnapshotMeta | undefined
  /** Returns the current time, and a random number for election timeouts. */
  readonly readings: () => NodeState.Readings
  readonly send: Send
  /** Called after each event, before any of its messages leaves. */
  readonly onTurn: (turn: Turn) => void
}

/**
 * Each run of a node has its own range of request ids, so that a reply to an earlier run matches no request.
 */
const requestIdsPerRun = 1_000_000

export class SimulatedNode {
  readonly id: NodeId
  /** The log and the hard state (term and vote) that are on the disk, and so survive a crash. */
  readonly stored: RaftStorage.StoredState
  readonly snapshots: SimulatedSnapshots
  /**
   * The terms of the entries on the disk: element 0 is for index 1. The terms of compacted entries are taken
   * from the snapshot.
   */
  readonly storedTerms: Array<number>
  /** The state machine: the terms of all applied entries. A restart resets it to the newest snapshot. */
  machine: Array<number>
  state: NodeState.NodeState
  isUp = true
  /** Writes that are not yet on the disk, in order. */
  unwritten: Array<Persist> = []
  /** Messages that wait for a write to become durable. */
  private heldMessages: Array<SendWhenDurable> = []
  private restarts = 0
  private readonly options: Options

  constructor(options: Options) {
    this.id = options.id
    this.options = options
    this.stored = options.stored
    this.snapshots = new SimulatedSnapshots(options.snapshot)
    this.storedTerms = [...this.snapshots.newestTerms, ...options.stored.blocks.flatMap(termsOfBlock)]
    this.state = this.initialState()
    this.machine = [...this.snapshots.newestTerms]
  }

  /** The term of the entry at `index` that would survive a crash, in the snapshot or else in the log. */
  durableTermAt(index: number): number | undefined {
    const { newest } = this.snapshots
    return newest !== undefined && index <= newest.meta.lastIndex
      ? newest.terms[index - 1]
      : this.storedTerms[index - 1]
  }

  /**
   * The terms of the entries from index 1 on, for a node that has just started. They can differ from
   * `storedTerms`: a starting node discards a log that its snapshot supersedes, and that write is not yet on
   * the disk.
   */
  termsAtStart(): Array<number> {
    const terms = [...this.storedTerms]
    terms.length = Math.min(terms.length, this.state.log.lastIndex)
    this.snapshots.fillCompactedTerms(terms, this.state.log.base)
    return terms
  }

  /**
   * Applies the rules to an event, carries out their actions, and applies the newly committed entries.
   *
   * `appliedIndex` is what the rules are told about the state machine's progress. Pass a lower index than the
   * default to simulate a state machine that lags.
   */
  handle(event: Event, appliedIndex: number = this.machine.length): void {
    const before = this.state
    const actions: Array<Action> = []
    const emit = (action: Action) => {
      actions.push(action)
    }
    const state = Transition.apply(before, event, {
      ...this.options.readings(),
      appliedIndex: LogIndex.LogIndex.make(appliedIndex),
      emit
    })
    this.state = state
    this.options.onTurn({ node: this, event, before, after: state, actions })
    for (const action of actions) this.carryOut(action)
    this.applyCommitted()
    if (event._tag === "Persisted") this.sendHeldMessages(event.writeSeq)
  }

  /** If this node leads and an append is due for `peer`, passes it to `send`. Returns whether it did. */
  sendAppend(peer: NodeId, send: (message: RaftMessage) => void): boolean {
    const { state } = this
    if (!NodeState.isLeader(state)) return false
    const progress = state.role.progress.get(peer)
    if (progress === undefined) return false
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
  finishWrites(count: number): void {
    const lastWrite = this.storeNextWrites(count)
    if (lastWrite !== undefined) {
      this.handle({ _tag: "Persisted", writeSeq: lastWrite.writeSeq, lastIndex: lastWrite.lastIndex })
    }
  }

  /**
   * Begins to write a snapshot of the state machine. Returns `false` instead if nothing was applied since the
   * last snapshot, or if the node is still writing one.
   */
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

  /**
   * Crashes the node. The first `survivingWrites` unfinished writes reach the disk nevertheless, and with
   * `keepsSnapshots` so do the unfinished snapshots.
   */
  crash(
    survivingWrites: number,
    options: { readonly keepsSnapshots: boolean } = { keepsSnapshots: false }
  ): void {
    this.snapshots.crash(options)
    this.storeNextWrites(survivingWrites)
    this.unwritten = []
    this.heldMessages = []
    this.isUp = false
  }

  /** Starts the node again, with only what is on its disk. */
  restart(): void {
    this.restarts++
    this.state = this.initialState()
    this.machine = [...this.snapshots.newestTerms]
    this.isUp = true
  }

  /**
   * Carries out the actions that concern the disk, the network and the state machine. The others, such as
   * answers to callers, only reach the test through `onTurn`.
   */
  private carryOut(action: Action): void {
    switch (action._tag) {
      case "Persist":
        this.unwritten.push(action)
        break
      case "SendNow":
        this.options.send(action)
        break
      case "SendWhenDurable":
        this.heldMessages.push(action)
        break
      case "KeepSnapshotChunk":
        this.keepChunk(action)
        break
      case "RestoreMachine":
        this.machine = [...this.snapshots.newestTerms]
        break
      default:
        break
    }
  }

  /** Stores a chunk of the leader's snapshot, and tells the leader which byte this node needs next. */
  private keepChunk({ from, chunk }: KeepSnapshotChunk): void {
    const nextOffset = this.snapshots.storeChunk(from, chunk)
    // The snapshot is complete. The rules reply once it is durable.
    if (nextOffset === undefined) return
    // Like a real node, this one replies only once its current term is on the disk.
    const { durability, currentTerm } = this.state
    const isTermDurable = durability.hardStateSeq <= durability.durableSeq
    if (!isTermDurable) return
    this.options.send({
      to: from,
      message: {
        _tag: "InstallSnapshotReply",
        term: currentTerm,
        snapshotId: chunk.snapshot.id,
        offset: nextOffset,
        matchIndex: LogIndex.zero
      }
    })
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

  /** Sends the messages that waited for the writes up to `writeSeq`. */
  private sendHeldMessages(writeSeq: number): void {
    const due = this.heldMessages.filter((held) => held.writeSeq <= writeSeq)
    this.heldMessages = this.heldMessages.filter((held) => held.writeSeq > writeSeq)
    for (const envelope of due) this.options.send(envelope)
  }

  /**
   * Puts the oldest `count` unfinished writes on the disk, without telling the rules. Returns the last one.
   */
  private storeNextWrites(count: number): Persist | undefined {
    const taken = this.unwritten.splice(0, count)
    for (const write of taken) this.store(write)
    return taken[taken.length - 1]
  }

  /** Validates a write as a real storage does, and applies it to both `stored` and `storedTerms`. */
  private store(write: RaftStorage.WriteBatch): void {
    const problem =
      RaftStorage.validateBatch(RaftStorage.extentOf(this.stored), write) ??
      RaftStorage.validateBase(write, this.snapshots.newest?.meta)
    if (problem !== undefined) throw new Error(`The disk of ${this.id} refuses a write: ${problem}`)
    applyBatch(this.stored, write)
    if (write.truncateFrom !== undefined) {
      this.storedTerms.length = Math.min(this.storedTerms.length, write.truncateFrom - 1)
    }
    if (write.base !== undefined) this.snapshots.fillCompactedTerms(this.storedTerms, write.base)
    for (const block of write.blocks) this.storedTerms.push(...termsOfBlock(block))
  }

  /**
   * Recovers the state from the disk, as a real node does when it starts. This can queue a write, if the log
   * has to be made consistent with the snapshot.
   */
  private initialState(): NodeState.NodeState {
    const readings = this.options.readings()
    const recovered = NodeState.initial({
      self: this.options.id,
      storeId: storeIdOf(this.id),
      config: this.options.config,
      succession: this.options.succession,
      membership: this.options.membership,
      hardState: this.stored.hardState,
      base: this.stored.base,
      blocks: this.stored.blocks,
      committed: this.stored.committed,
      snapshot: this.snapshots.newest?.meta,
      firstRequestId: this.restarts * requestIdsPerRun,
      readings
    })
    // Real nodes learn each other's store ids, which identify their data directories, when they connect.
    // There are no connections here, so a node knows all of them from the start.
    const stores = new Map([this.id, ...this.options.peers].map((id) => [id, storeIdOf(id)]))
    const reconciled = Snapshotting.reconcile({ ...recovered, stores }, (action) => this.carryOut(action))
    return FirstElection.atStart(reconciled, readings)
  }
}

const termsOfBlock = (block: LogEntry.EntryBlock): Array<number> =>
  LogEntry.entries(block).map((entry): number => entry.term)
