/**
 * The applier: the fiber that takes committed entries from `applyCh`, applies them to the state machine in order, and
 * completes the Deferreds of their callers (paper, section 5.3: "when the entry has been safely replicated, the leader
 * applies the entry").
 *
 * When the node starts, and after a leader's snapshot was installed, the state machine is restored from the newest
 * snapshot on disk. Entries are applied in batches, and other fibers run in between.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { CommandFailed } from "../../RaftError.ts"
import * as BoundedLog from "../model/BoundedLog.ts"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { Applied, PendingProposal, AppendedProposals } from "../calls/Proposals.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import { until } from "../model/Condition.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import * as TimeSlice from "../model/TimeSlice.ts"
import type { SnapshotStore, StorageError } from "../ports/RaftStorage.ts"
import * as EntryResult from "../sessions/EntryResult.ts"
import type { DiskState } from "../snapshots/DiskState.ts"
import * as SnapshotRestorer from "../snapshots/SnapshotRestorer.ts"
import type { PendingReads } from "../calls/Reads.ts"
import type { RaftTracer } from "../trace/RaftTrace.ts"
import type { Replicas } from "./Replicas.ts"
import type { SlowSteps } from "./SlowSteps.ts"

/** A batch ends after this many entries, or when its time slice is over. */
const maxBatchEntries = 512

/** What the actor sends to the applier (`ApplyMsg` in the labs). A message includes all earlier ones. */
export interface ApplyMessage {
  readonly log: RaftLog.RaftLog
  readonly commitIndex: LogIndex.LogIndex
  /** If this is after the last applied entry, the newest snapshot on disk is restored first. */
  readonly snapshotIndex: LogIndex.LogIndex
}

export interface LogObserver {
  /** Called after each batch, before a snapshot can remove its entries, and before a caller gets its reply and may stop the node. */
  readonly onApplied: (log: RaftLog.RaftLog, appliedIndex: LogIndex.LogIndex) => void
}

/** What the applier needs of its node. */
export interface ApplyingNode {
  readonly applyCh: Queue.Dequeue<ApplyMessage>
  /** The index of the last applied entry, which the applier sets after each batch. */
  readonly applied: SubscriptionRef.SubscriptionRef<LogIndex.LogIndex>
  readonly proposals: AppendedProposals
  readonly reads: PendingReads
  readonly tracer: RaftTracer
  readonly nowMillis: () => number
  readonly state: () => { readonly log: RaftLog.RaftLog }
  readonly store: { readonly snapshots: SnapshotStore }
  readonly disk?: DiskState | undefined
  readonly archive?: { readonly current: LogObserver | undefined }
}

/** The parts of a node that the applier tells about applied entries and restored snapshots. */
export interface Observers {
  readonly consistencyCheck: {
    readonly onApplied: (entry: LogEntry.LogEntry, capture: Replicas["digest"]) => void
    readonly onRestored: (timestampMillis: number) => void
    readonly onSuspicion: (index: number) => void
  }
  readonly startCheck: { readonly onApplied: (entry: LogEntry.EntryId) => void }
  readonly slowSteps: Pick<SlowSteps, "check">
  readonly snapshots: {
    readonly onApplied: () => void
    readonly onRestored: (sizeBytes: number) => void
    readonly onDisk?: { readonly commit: Effect.Effect<void, StorageError> } | undefined
  }
}

/** The state machines of a node, and how far they are. Only the fiber of {@link run} changes them. */
export class Applier {
  private readonly node: ApplyingNode
  readonly replicas: Replicas
  private readonly restorer: SnapshotRestorer.SnapshotRestorer
  private applied = LogIndex.zero
  private restored = LogIndex.zero
  /** The last entry before which a batch has ended so that the files can be committed. */
  commitBeforeIndex = 0
  /** The entries for which `tookEffect` is false, in ascending order. */
  private readonly notApplied = new Set<LogIndex.LogIndex>()
  /** Adds a chunk of a leader's snapshot, which may be installed later. */
  readonly addChunk: (chunk: SnapshotRestorer.ReceivedChunk) => Effect.Effect<void>

  constructor(node: ApplyingNode, replicas: Replicas) {
    this.node = node
    this.replicas = replicas
    this.restorer = SnapshotRestorer.make(replicas, node.store.snapshots, node.disk)
    this.addChunk = (chunk) => {
      this.restorer.addChunk(chunk)
      return this.restorer.decodeAdded
    }
  }

  readonly appliedIndex = (): LogIndex.LogIndex => this.applied

  /** Waits until an entry after `index` is applied. */
  readonly appliedBeyond = (index: number): Effect.Effect<void> =>
    until(this.node.applied, (applied) => applied > index)

  /** The last index of the snapshot from which the state was last restored, or 0. */
  readonly restoredIndex = (): LogIndex.LogIndex => this.restored

  /**
   * Whether the state machine applied the command of the entry at `index`. `false` for a failed command, a stale one, a retry, a
   * session that had expired, and an item that was no longer in the schedule. For a session entry, `index` must be after `restoredIndex`.
   */
  readonly tookEffect = (index: LogIndex.LogIndex): boolean => !this.notApplied.has(index)

  /**
   * Replaces the state with the newest snapshot on disk. After a restart, the files of a state on disk may be further. Then the
   * other machines apply the entries up to their position, and only that counts as the restored state.
   */
  restore({ log, snapshotIndex }: ApplyMessage, { consistencyCheck, snapshots, startCheck }: Observers) {
    const { node, replicas } = this
    const filesIndex = LogIndex.LogIndex.make(node.disk?.index ?? 0)
    const finish = (): void => {
      const { index, timestampMillis } = replicas.clock
      if (index < filesIndex) return
      this.restored = index
      this.applied = index
      consistencyCheck.onRestored(timestampMillis)
      node.tracer.onRestored?.(index)
      node.proposals.failUpTo(index)
    }
    const replaySlice = (): void => {
      const isOver = TimeSlice.begin(node.nowMillis)
      const first = LogIndex.plus(replicas.clock.index, 1)
      const last = LogIndex.min(filesIndex, LogIndex.plus(first, maxBatchEntries - 1))
      for (const entry of RaftLog.blocksBetween(log, first, last).flatMap(LogEntry.entries)) {
        replicas.routeEntry(entry)
        startCheck.onApplied(entry)
        if (isOver()) break
      }
      finish()
    }
    return Effect.gen({ self: this }, function* () {
      if (this.applied < snapshotIndex)
        yield* this.restorer.restore(snapshotIndex, ({ sizeBytes }) => {
          snapshots.onRestored(sizeBytes)
          finish()
        })
      while (this.applied < filesIndex) {
        const index = replicas.clock.index
        yield* Effect.try({
          try: replaySlice,
          catch: (cause) => SnapshotRestorer.failure(LogIndex.max(index, replicas.clock.index), cause)
        })
        yield* Effect.yieldNow
      }
    })
  }

  /** Applies the next entries, and returns the commands that failed. Throws if the state machine is broken. */
  applyBatch(
    { commitIndex, log }: ApplyMessage,
    { consistencyCheck, slowSteps, startCheck }: Observers
  ): ReadonlyArray<CommandFailed> {
    const { proposals, tracer } = this.node
    const first = LogIndex.plus(this.appliedIndex(), 1)
    const last = LogIndex.min(commitIndex, LogIndex.plus(first, maxBatchEntries - 1))
    const failures: Array<CommandFailed> = []
    const answers: Array<readonly [PendingProposal, Applied]> = []
    const beganMillis = this.node.nowMillis()
    let previousMillis = beganMillis
    try {
      batch: for (const block of RaftLog.blocksBetween(log, first, last)) {
        const blockEnd = LogEntry.lastIndex(block)
        for (let index = block.firstIndex; index <= blockEnd; index = LogIndex.plus(index, 1)) {
          const entry = LogEntry.entryAt(block, index)
          if (
            entry.kind === "Migration" &&
            index > this.commitBeforeIndex &&
            this.replicas.needsCommitBefore(entry)
          ) {
            this.commitBeforeIndex = index
            break batch
          }
          const reply = this.replicas.routeEntry(entry, proposals.takeDecoded(entry))
          // One reading of the clock per entry times the handler and ends the slice.
          const nowMillis = this.node.nowMillis()
          slowSteps.check("a command", previousMillis, nowMillis)
          previousMillis = nowMillis
          // Even a no-op is looked up: another leader's entry may have replaced that of a proposal.
          const proposal = proposals.take(entry, beganMillis)
          if (proposal !== undefined) answers.push([proposal, { index, term: entry.term, reply }])
          const failure = EntryResult.findFailure(entry, reply)
          if (failure !== undefined) failures.push(failure)
          if (!EntryResult.tookEffect(reply)) this.notApplied.add(index)
          this.applied = index
          tracer.onApplied?.(entry, reply)
          consistencyCheck.onApplied(entry, this.replicas.digest)
          startCheck.onApplied(entry)
          if (nowMillis - beganMillis >= TimeSlice.sliceMillis) break batch
        }
      }
    } finally {
      this.node.archive?.current?.onApplied(log, this.applied)
      // Callers are answered after the batch, because completing a Deferred runs them. They get their answers even if
      // the machine has failed on a later entry.
      for (const [{ outcome }, applied] of answers) {
        const { reply } = applied
        Deferred.doneUnsafe(
          outcome,
          reply instanceof CommandFailed ? Effect.fail(reply) : Effect.succeed(applied)
        )
      }
    }
    this.forgetCompacted()
    return failures
  }

  private forgetCompacted(): void {
    this.restorer.forget(this.appliedIndex())
    for (const index of this.notApplied) {
      if (index > this.node.state().log.base.index) return
      this.notApplied.delete(index)
    }
  }
}

export const run = Effect.fnUntraced(function* (
  node: ApplyingNode,
  applier: Applier,
  observers: Observers
): Effect.fn.Return<never, SnapshotRestorer.Failure> {
  const publishAppliedIndex = () => {
    node.reads.onApplied(applier.appliedIndex())
    return SubscriptionRef.set(node.applied, applier.appliedIndex())
  }
  const change = <A, E>(effect: Effect.Effect<A, E>) => node.disk?.change(effect) ?? effect
  const { replicas } = applier
  const { replayCheck } = replicas
  const logError = BoundedLog.make("Error")
  let reported = describeMachines(replicas)
  /** Logs switches of version and removals of machines, also when their entries are replayed after a restart. */
  const logChanges = () => {
    const before = reported
    reported = describeMachines(replicas)
    return Effect.forEach(
      reported.filter((state, at) => state !== before[at] && state !== undefined),
      (state) => Effect.logInfo(`${state} (applied index ${applier.appliedIndex()})`),
      { discard: true }
    )
  }
  while (true) {
    const message = yield* Queue.take(node.applyCh)
    if (applier.appliedIndex() < Math.max(message.snapshotIndex, node.disk?.index ?? 0)) {
      // The first restore only loads the state with which the node starts.
      const hadState = applier.appliedIndex() > 0
      yield* change(applier.restore(message, observers))
      if (hadState) yield* logChanges()
      else reported = describeMachines(replicas)
      yield* publishAppliedIndex()
    }
    while (applier.appliedIndex() < message.commitIndex) {
      const { upgrades } = replicas
      const { commitBeforeIndex } = applier
      const failures = yield* Effect.try({
        try: () => applier.applyBatch(message, observers),
        catch: (cause) => SnapshotRestorer.failure(LogIndex.plus(applier.appliedIndex(), 1), cause)
      }).pipe(change)
      observers.snapshots.onApplied()
      if (replicas.upgrades !== upgrades) yield* logChanges()
      yield* publishAppliedIndex()
      if (failures.length > 0) yield* logFailedCommands(failures, logError)
      if (replayCheck !== undefined && replayCheck.suspectIndex > 0) {
        if (replayCheck.findings.length > 0) yield* logDifferences(replayCheck.findings.splice(0))
        observers.consistencyCheck.onSuspicion(replayCheck.suspectIndex)
      }
      // Even before the start check, which this process cannot pass if a later entry needs a different engine.
      if (applier.commitBeforeIndex !== commitBeforeIndex) yield* observers.snapshots.onDisk!.commit
      // The runtime yields after a number of steps, however long they take.
      if (applier.appliedIndex() < message.commitIndex) yield* Effect.yieldNow
    }
  }
})

const describeMachines = (replicas: Replicas) =>
  replicas.all.map((replica) => {
    const { name } = replica.machine
    if (replica.lifecycle() !== "Removed")
      return replica.version() === 0
        ? undefined
        : `The state machine ${name} has switched to version ${replica.version()}`
    const files =
      replica === replicas.onDisk
        ? ', and then delete the files in the node\'s directory whose names begin with "state"'
        : ""
    return `The state machine ${name} was removed. Take it out of the list of each node${files}`
  })

/** Every node logs failed commands, not only the leader, because their callers may have disconnected. */
const logFailedCommands = (failures: ReadonlyArray<CommandFailed>, logError: BoundedLog.BoundedLog) =>
  Effect.andThen(
    Metric.update(RaftMetrics.commandFailures, failures.length),
    Effect.forEach(failures, ({ cause, message }) => logError("command", message, cause), { discard: true })
  )

const logDifferences = (findings: ReadonlyArray<string>) =>
  Effect.andThen(
    Metric.update(RaftMetrics.replayDifferences, findings.length),
    Effect.forEach(findings, (finding) => Effect.logError(finding), { discard: true })
  )
