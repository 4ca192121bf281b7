/**
 * Applies committed entries to the state machine in order, and answers the calls that wait for them (paper, section
 * 5.3: "when the entry has been safely replicated, the leader applies the entry").
 *
 * When the node starts, and after a leader's snapshot was installed, the state machine is restored from the newest
 * snapshot on disk. Entries are applied in batches of 512, and other fibers run in between. Heartbeats and votes wait
 * for a batch: 50 ms if a command takes 0.1 ms. Callers are answered after the batch, because answering runs their code.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { MachineFailure, ProgramTooOld } from "../RaftError.ts"
import * as RaftMetrics from "../RaftMetrics.ts"
import type { SnapshotStore, StorageError } from "../ports/RaftStorage.ts"
import type { PendingProposal, AppendedProposals } from "../calls/Proposals.ts"
import * as RaftLog from "../consensus/RaftLog.ts"
import type { EntryId } from "../model/LogEntry.ts"
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { CommandFailed, type Machine, type Subscribe } from "../model/Machine.ts"
import { Notifier } from "../model/Notifier.ts"
import * as Term from "../model/Term.ts"
import * as SessionRecord from "../sessions/SessionRecord.ts"
import * as SnapshotRestorer from "../snapshots/SnapshotRestorer.ts"
import type { AppliedState, AppliedEntry } from "../snapshots/Snapshotter.ts"
import type { RaftTracer } from "../trace/RaftTrace.ts"
import type { ConsistencyCheck } from "./ConsistencyCheck.ts"
import * as Replica from "./Replica.ts"
import * as WorkLoop from "./WorkLoop.ts"

/** Entries that are applied before other fibers can run. */
const maxBatchEntries = 512

export interface Applier<View> {
  /**
   * The commit index of `log` is now `commitIndex`. If the applier is idle, this applies the first batch and answers its
   * callers before it returns. Otherwise the entries follow its present work.
   */
  readonly advance: (log: RaftLog.RaftLog, commitIndex: LogIndex.LogIndex) => void
  /** Adds a piece of a leader's snapshot, which may be installed later. */
  readonly addPiece: SnapshotRestorer.SnapshotRestorer["addPiece"]
  /** Replaces the state machine's state with the newest snapshot on disk, which ends at `index`. */
  readonly restore: (index: LogIndex.LogIndex) => void
  readonly appliedIndex: () => LogIndex.LogIndex
  readonly view: () => View
  /** Absent if the state machine has no streams. */
  readonly subscribe: Subscribe | undefined
  /** The state machine's current version. */
  readonly version: () => number
  /** The state after the last applied entry. */
  readonly currentState: () => AppliedState
  /** Runs `resume` when `index` is applied, or immediately if it is. */
  readonly whenApplied: (index: LogIndex.LogIndex, resume: () => void) => void
  /** Waits until an entry after `index` is applied, and returns the log that contains it. */
  readonly appliedBeyond: (index: LogIndex.LogIndex) => Effect.Effect<RaftLog.RaftLog>
  /** The last index of the snapshot from which the state was last restored, or 0. */
  readonly restoredIndex: () => LogIndex.LogIndex
  /**
   * Whether the state machine applied the command of the entry at `index`. `false` for a failed command, a retry, and a
   * session that had expired. For a session entry, `index` must be after `restoredIndex`.
   */
  readonly tookEffect: (index: LogIndex.LogIndex) => boolean
  readonly run: Effect.Effect<never, MachineFailure | ProgramTooOld | StorageError>
}

export const make = <Command, Reply, View>(options: {
  readonly machine: Machine<Command, Reply, View>
  readonly proposals: AppendedProposals
  readonly tracer: RaftTracer
  readonly snapshots: SnapshotStore
  /** Called after each batch. */
  readonly onBatch: (currentState: AppliedState) => void
  readonly consistencyCheck: Pick<ConsistencyCheck, "onApplied" | "onRestored">
  /** Called when the state was restored from a snapshot of this size. */
  readonly onRestored: (snapshotBytes: number) => void
}): Effect.Effect<Applier<View>> =>
  Effect.gen(function* () {
    const { consistencyCheck, machine, proposals, tracer } = options
    const replica = Replica.make(machine)
    const restorer = SnapshotRestorer.make(replica.restore, options.snapshots)
    let log = RaftLog.empty()
    let committed = LogIndex.zero
    let applied = LogIndex.zero
    let lastEntry: AppliedEntry = { index: LogIndex.zero, term: Term.zero, timestampMillis: 0 }
    let readers: Array<{ readonly index: LogIndex.LogIndex; readonly resume: () => void }> = []
    const advanced = new Notifier()
    /** If this is after the last applied entry, a snapshot up to here must be restored. */
    let restoreTo = LogIndex.zero
    let restored = LogIndex.zero
    /** Failed commands that are not logged yet. */
    const failures: Array<CommandFailed> = []
    /**
     * The entries for which `tookEffect` is false, in ascending order: failed commands, and session entries that applied
     * no command.
     */
    const notApplied = new Set<LogIndex.LogIndex>()

    const forgetNotApplied = (): void => {
      for (const index of notApplied) {
        if (index > log.base.index) return
        notApplied.delete(index)
      }
    }

    const applyBatch = (): void => {
      const last = LogIndex.min(committed, LogIndex.plus(applied, maxBatchEntries))
      const appliedProposals: Array<AppliedProposal> = []
      try {
        for (const block of RaftLog.blocksBetween(log, LogIndex.plus(applied, 1), last)) {
          const blockEnd = LogEntry.lastIndex(block)
          for (let index = block.firstIndex; index <= blockEnd; index = LogIndex.plus(index, 1)) {
            const entry = LogEntry.entryAt(block, index)
            const reply = applyEntry(replica, entry, proposals, appliedProposals)
            const failure = failureIn(entry, reply)
            if (failure !== undefined) failures.push(failure)
            if (!hasAppliedCommand(entry, reply)) notApplied.add(entry.index)
            applied = entry.index
            lastEntry = entry
            tracer.onApplied?.(entry, reply)
            consistencyCheck.onApplied(entry, replica.digest)
          }
        }
      } finally {
        // Also answers the calls for entries before one that the machine failed on.
        for (const { proposal, position, reply } of appliedProposals) {
          if (reply instanceof CommandFailed) proposal.onFailed(reply)
          else proposal.onApplied(position, reply)
        }
      }
    }

    const currentState = (): AppliedState => ({ log, lastEntry, snapshot: replica.snapshot })

    const resumeReaders = (): void => {
      if (readers.length > 0) {
        const ready = readers.filter((reader) => reader.index <= applied)
        readers = readers.filter((reader) => reader.index > applied)
        for (const reader of ready) reader.resume()
      }
      advanced.notify()
    }

    const restoreNewest = Effect.suspend(() =>
      Effect.map(restorer.restore(restoreTo), ({ meta, sizeBytes }) => {
        const { lastIndex, lastTerm, lastTimestampMillis } = meta
        applied = lastIndex
        restored = lastIndex
        lastEntry = { index: lastIndex, term: lastTerm, timestampMillis: lastTimestampMillis }
        consistencyCheck.onRestored(lastTimestampMillis)
        tracer.onRestored?.(lastIndex)
        options.onRestored(sizeBytes)
        proposals.failUpTo(lastIndex)
        resumeReaders()
      })
    )

    const work = (): Effect.Effect<void, MachineFailure | ProgramTooOld | StorageError> | undefined => {
      if (applied < restoreTo) return restoreNewest
      if (applied >= committed) return undefined
      try {
        applyBatch()
      } catch (cause) {
        return Effect.fail(SnapshotRestorer.failure(LogIndex.plus(applied, 1), cause))
      }
      restorer.forget(applied)
      if (notApplied.size > 0) forgetNotApplied()
      options.onBatch(currentState())
      resumeReaders()
      const next = applied < committed ? Effect.yieldNow : undefined
      return failures.length === 0 ? next : Effect.andThen(report(failures.splice(0)), next ?? Effect.void)
    }
    const workLoop = yield* WorkLoop.make(work)

    const appliedBeyond = (index: LogIndex.LogIndex): Effect.Effect<RaftLog.RaftLog> =>
      Effect.suspend(() =>
        applied > index ? Effect.succeed(log) : Effect.flatMap(advanced.next, () => appliedBeyond(index))
      )

    return {
      advance: (next, commitIndex) => {
        log = next
        if (commitIndex <= committed) return
        committed = commitIndex
        workLoop.runNow()
      },
      addPiece: restorer.addPiece,
      restore: (index) => {
        restoreTo = LogIndex.max(restoreTo, index)
        workLoop.runNow()
      },
      appliedIndex: () => applied,
      view: replica.view,
      subscribe: replica.subscribe,
      version: replica.version,
      currentState,
      whenApplied: (index, resume) => {
        if (applied >= index) return resume()
        readers.push({ index, resume })
      },
      appliedBeyond,
      restoredIndex: () => restored,
      tookEffect: (index) => !notApplied.has(index),
      run: workLoop.run
    }
  })

/** A proposal whose entry was applied. Its caller is answered after the batch. */
interface AppliedProposal {
  readonly proposal: PendingProposal
  readonly position: EntryId
  readonly reply: unknown
}

const failureIn = ({ kind }: LogEntry.LogEntry, reply: unknown): CommandFailed | undefined => {
  if (reply instanceof CommandFailed) return reply
  if (kind !== "Session") return undefined
  const answer = reply as SessionRecord.SessionAnswer
  return answer._tag === "Failed" && !answer.isRepeated ? answer.reason : undefined
}

const hasAppliedCommand = ({ kind }: LogEntry.LogEntry, reply: unknown): boolean =>
  kind === "Session"
    ? SessionRecord.hasAppliedCommand(reply as SessionRecord.SessionAnswer)
    : !(reply instanceof CommandFailed)

/** Every node logs failed commands, not only the leader, because their callers may have disconnected. */
const report = (failures: ReadonlyArray<CommandFailed>) =>
  Effect.andThen(
    Metric.update(RaftMetrics.commandFailures, failures.length),
    Effect.forEach(failures, ({ message }) => Effect.logError(message), { discard: true })
  )

const applyEntry = <View>(
  replica: Replica.Replica<View>,
  entry: LogEntry.LogEntry,
  proposals: AppendedProposals,
  appliedProposals: Array<AppliedProposal>
): unknown => {
  const reply = replica.apply(entry)
  // Called for every entry, even a no-op. If this leader steps down, and another leader's entry at a proposal's index is
  // committed in the same turn, that index is not after the commit index. So `failAfter` does not fail the proposal; `take`
  // does.
  const proposal = proposals.take(entry)
  if (proposal !== undefined) appliedProposals.push({ proposal, position: entry, reply })
  return reply
}
