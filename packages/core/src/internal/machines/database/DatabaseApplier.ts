/**
 * Wraps the `MachineApplier` of a node that has a database. It adds four things:
 *
 * - The database's files are locked while entries are applied, so that a commit falls between two batches.
 * - After a restart the files may be ahead of the stored snapshot, so the in-memory state machines first
 *   replay the log up to the files' last commit.
 * - A `Migration` entry is postponed until the files are prepared for it.
 * - If the replay of a SQL command has a different result than it had on the leader, that is logged, and the
 *   members compare their states.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { type Application, NotYet } from "../../raft/Application.ts"
import * as RaftLog from "../../raft/consensus/RaftLog.ts"
import * as LogEntry from "../../raft/model/LogEntry.ts"
import * as LogIndex from "../../raft/model/LogIndex.ts"
import { maxBatchEntries } from "../../raft/node/Applier.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { MachineHost } from "../host/MachineHost.ts"
import type { Machines } from "../host/Machines.ts"
import type { Reply } from "../sessions/EntryResult.ts"
import * as DatabaseReplica from "./DatabaseReplica.ts"
import * as DatabaseReplicas from "./DatabaseReplicas.ts"
import type { DatabaseSnapshots } from "./DatabaseSnapshots.ts"
import * as MigrationPlan from "./MigrationPlan.ts"
import * as MigrationReads from "./MigrationReads.ts"
import * as MigrationReport from "./MigrationReport.ts"
import { Kind } from "../model/EntryKinds.ts"

/**
 * `snapshots` is `undefined` if the node keeps its database in memory. `expireWrites` fails the commands that
 * have waited too long for a migration.
 */
export const wrap = (
  node: MachineHost,
  { applier: inner, checks: { consistencyCheck, startCheck } }: Machines,
  snapshots: DatabaseSnapshots | undefined,
  expireWrites: MigrationReport.ExpireWrites
): Pick<Application<Reply>, "apply" | "recover" | "restore" | "withBatch"> => {
  const { replicas } = node
  const disk = snapshots?.disk
  const replayCheck = DatabaseReplica.find(replicas)?.replayCheck
  /** Runs an effect that changes the state, while no commit can happen. */
  const withLock = <A, E>(effect: Effect.Effect<A, E>) => disk?.change(effect) ?? effect
  /**
   * The last `Migration` entry that has been passed to `prepareFiles`. Raft passes a postponed entry to
   * `apply` again, and that time it must be applied.
   */
  let preparedIndex = 0

  /**
   * Logs what the last batch has done. If an entry has suggested that this database differs from the
   * leader's, it also has the consistency check compare the members' states.
   */
  const reportBatch = (): Effect.Effect<void> => {
    let logs = inner.reportBatch()
    if (replayCheck === undefined || replayCheck.suspectIndex === 0) return logs
    if (replayCheck.findings.length > 0)
      logs = Effect.andThen(logs, logDifferences(replayCheck.takeFindings()))
    return Effect.map(logs, () => consistencyCheck.onSuspicion(replayCheck.suspectIndex))
  }

  const { snapshotIndex } = node.recovered
  /** The last entry that the files had when the node started. */
  const filesIndex = LogIndex.LogIndex.make(disk?.index ?? 0)

  /**
   * Restores the in-memory state machines from the stored snapshot, and replays the log until they reach
   * `filesIndex`. The database skips those entries. Raft is told of the restored state only at the end,
   * because until then the machines are at different indexes.
   */
  const replayUpToFiles: Application["recover"] = Effect.fnUntraced(function* (onRestored) {
    const { log } = node.state()
    let snapshotBytes = 0
    const finishIfCaughtUp = (): void => {
      const { index } = replicas.clock
      if (index < filesIndex) return
      inner.onReplaced()
      onRestored({ index, sizeBytes: snapshotBytes })
    }
    /** Replays entries for one time slice, so that a long replay does not block the event loop. */
    const replaySlice = (): void => {
      const isSliceOver = TimeSlice.begin(node.nowMillis)
      const first = LogIndex.plus(replicas.clock.index, 1)
      const last = LogIndex.min(filesIndex, LogIndex.plus(first, maxBatchEntries - 1))
      for (const entry of RaftLog.blocksBetween(log, first, last).flatMap(LogEntry.entries)) {
        replicas.routeEntry(entry)
        startCheck.onApplied(entry)
        if (isSliceOver()) break
      }
      finishIfCaughtUp()
      startCheck.onBatchEnd()
    }
    if (snapshotIndex > 0)
      yield* DatabaseReplicas.restoreFromStore(replicas, disk, node.snapshots, snapshotIndex, (restored) => {
        snapshotBytes = restored.sizeBytes
        finishIfCaughtUp()
      })
    while (replicas.clock.index < filesIndex) {
      yield* Effect.try({
        try: replaySlice,
        catch: (cause) => SnapshotRestorer.failure(replicas.clock.index, cause)
      })
      yield* Effect.yieldNow
    }
  }, withLock)

  const withBatch: NotYet["withBatch"] = (batch) => Effect.tap(withLock(batch), reportBatch)

  /**
   * Postpones a `Migration` entry if the files must do something first, and otherwise returns `undefined`. If
   * the entry has scripts, the files run them off the event loop. If it changes the SQLite version, the files
   * are committed, so that no later start has to replay the entries of two versions.
   */
  const prepareFiles = (entry: LogEntry.LogEntry): NotYet | undefined => {
    preparedIndex = entry.index
    const planned = snapshots?.planMigration(entry)
    if (planned !== undefined) {
      const migrateThen = MigrationReport.wrap(node, expireWrites, planned.plan, planned.migrateThen)
      return new NotYet(
        (batch) => Effect.tap(migrateThen(batch), reportBatch),
        MigrationReads.make(entry, node.state)
      )
    }
    if (!MigrationPlan.needsCommitBefore(replicas, entry)) return undefined
    // The commit does not wait for the start check. If a later entry needs a different SQLite version, this
    // process stops there, and never passes the check.
    return new NotYet((batch) => Effect.andThen(snapshots!.commit, withBatch(batch)))
  }

  return {
    apply: (entry, decoded) => {
      if (entry.kind === Kind.Migration && entry.index > preparedIndex) {
        const postponed = prepareFiles(entry)
        if (postponed !== undefined) return postponed
      }
      return inner.apply(entry, decoded)
    },
    withBatch,
    restore: (meta) => {
      const restoration = DatabaseReplicas.restore(replicas, disk, meta)
      return inner.restore(meta, {
        ...restoration,
        install: (reader, finish) => withLock(restoration.install(reader, finish))
      })
    },
    recover: filesIndex > snapshotIndex ? replayUpToFiles : undefined
  }
}

const logDifferences = (findings: ReadonlyArray<string>) =>
  Effect.andThen(
    Metric.update(MachineMetrics.replayDifferences, findings.length),
    Effect.forEach(findings, (finding) => Effect.logError(finding), { discard: true })
  )
