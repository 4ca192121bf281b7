/**
 * Wraps the applier of a node that has a database: locks its files, replays the log up to their position at a
 * start, and postpones migrations.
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

export const wrap = (
  node: MachineHost,
  { applier: inner, checks: { consistencyCheck, startCheck } }: Machines,
  snapshots: DatabaseSnapshots | undefined,
  expireWrites: MigrationReport.ExpireWrites
): Pick<Application<Reply>, "apply" | "recover" | "restore" | "withBatch"> => {
  const { replicas } = node
  const disk = snapshots?.disk
  const replayCheck = DatabaseReplica.find(replicas)?.replayCheck
  const change = <A, E>(effect: Effect.Effect<A, E>) => disk?.change(effect) ?? effect
  /** The last entry for which the files were prepared. */
  let preparedIndex = 0

  const reportBatch = (): Effect.Effect<void> => {
    let logs = inner.reportBatch()
    if (replayCheck === undefined || replayCheck.suspectIndex === 0) return logs
    if (replayCheck.findings.length > 0)
      logs = Effect.andThen(logs, logDifferences(replayCheck.findings.splice(0)))
    return Effect.map(logs, () => consistencyCheck.onSuspicion(replayCheck.suspectIndex))
  }

  const { snapshotIndex } = node.recovered
  const filesIndex = LogIndex.LogIndex.make(disk?.index ?? 0)

  /**
   * The other machines apply the entries up to the position of the files, and only that counts as the
   * restored state.
   */
  const replayUpToFiles: Application["recover"] = Effect.fnUntraced(function* (onRestored) {
    const { log } = node.state()
    let sizeBytes = 0
    const finish = (): void => {
      const { index } = replicas.clock
      if (index < filesIndex) return
      inner.onReplaced()
      onRestored({ index, sizeBytes })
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
      startCheck.onBatchEnd()
    }
    if (snapshotIndex > 0)
      yield* DatabaseReplicas.restoreFromStore(replicas, disk, node.snapshots, snapshotIndex, (restored) => {
        sizeBytes = restored.sizeBytes
        finish()
      })
    while (replicas.clock.index < filesIndex) {
      yield* Effect.try({
        try: replaySlice,
        catch: (cause) => SnapshotRestorer.failure(replicas.clock.index, cause)
      })
      yield* Effect.yieldNow
    }
  }, change)

  const withBatch: NotYet["withBatch"] = (batch) => Effect.tap(change(batch), reportBatch)

  /**
   * Postpones a `Migration` entry until the files have run its scripts, or are committed before a change of
   * their engine.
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
    // Even before the start check, which this process cannot pass if a later entry needs a different engine.
    return new NotYet((batch) => Effect.andThen(snapshots!.commit, withBatch(batch)))
  }

  return {
    apply: (entry, decoded) =>
      (entry.kind === Kind.Migration && entry.index > preparedIndex ? prepareFiles(entry) : undefined) ??
      inner.apply(entry, decoded),
    withBatch,
    restore: (meta) => {
      const restoration = DatabaseReplicas.restore(replicas, disk, meta)
      return inner.restore(meta, {
        ...restoration,
        install: (reader, finish) => change(restoration.install(reader, finish))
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
