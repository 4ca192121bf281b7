/**
 * Changes the state machines for Raft's applier: passes entries and snapshots to the replicas, tells the checks and the archive
 * about them, and logs what operators should know.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { CommandFailed } from "../../../RaftError.ts"
import { type Application, NotYet } from "../../raft/Application.ts"
import * as RaftLog from "../../raft/consensus/RaftLog.ts"
import * as MigrationReads from "../database/MigrationReads.ts"
import * as BoundedLog from "../../util/BoundedLog.ts"
import { lastHandler, type Tagged } from "../model/Handler.ts"
import * as LogEntry from "../../raft/model/LogEntry.ts"
import * as LogIndex from "../../raft/model/LogIndex.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { StateChecks } from "./StateChecks.ts"
import { maxBatchEntries } from "../../raft/node/Applier.ts"
import type { DiskSnapshots } from "./DiskSnapshots.ts"
import type { Replicas } from "../replica/Replicas.ts"
import * as Restoration from "../replica/Restoration.ts"
import * as EntryResult from "../sessions/EntryResult.ts"
import * as SnapshotRestorer from "../../raft/snapshots/SnapshotRestorer.ts"
import * as RaftMetrics from "../../raft/trace/RaftMetrics.ts"
import type { Host } from "./Host.ts"
import * as MigrationReport from "./MigrationReport.ts"

export interface MachineApplier extends Pick<
  Application<EntryResult.Reply>,
  "apply" | "onApplied" | "recover" | "restore" | "withBatch"
> {
  /**
   * Whether the state machine applied the command of the entry at `index`. `false` for a failed command, a stale one, a retry, a
   * session that had expired, and an item that was no longer in the schedule. For a session entry, `index` must be after `restoredIndex`.
   */
  readonly tookEffect: (index: LogIndex.LogIndex) => boolean
}

export const make = (
  node: Host,
  { consistencyCheck, startCheck }: StateChecks,
  onDisk: DiskSnapshots | undefined,
  expireWrites: MigrationReport.ExpireWrites
): MachineApplier => {
  const { disk, replicas } = node
  const { replayCheck } = replicas
  const change = <A, E>(effect: Effect.Effect<A, E>) => disk?.change(effect) ?? effect
  /** The entries for which `tookEffect` is false, in ascending order. */
  const notApplied = new Set<LogIndex.LogIndex>()
  /** The commands that have failed, until they are logged. */
  const failures: Array<CommandFailed> = []
  const logError = BoundedLog.make("Error")
  /** The last entry for which the files were prepared. */
  let preparedIndex = 0
  let reported = describeMachines(replicas)
  let reportedUpgrades = 0

  /** Logs switches of version and removals of machines, also when their entries are replayed after a restart. */
  const logChanges = Effect.suspend(() => {
    const before = reported
    reported = describeMachines(replicas)
    reportedUpgrades = replicas.upgrades
    return Effect.forEach(
      reported.filter((state, at) => state !== before[at] && state !== undefined),
      (state) => Effect.logInfo(state),
      { discard: true }
    )
  })

  const reportBatch = (): Effect.Effect<void> => {
    let logs = replicas.upgrades === reportedUpgrades ? Effect.void : logChanges
    if (failures.length > 0) logs = Effect.andThen(logs, logFailedCommands(failures.splice(0), logError))
    if (replayCheck === undefined || replayCheck.suspectIndex === 0) return logs
    if (replayCheck.findings.length > 0)
      logs = Effect.andThen(logs, logDifferences(replayCheck.findings.splice(0)))
    return Effect.map(logs, () => consistencyCheck.onSuspicion(replayCheck.suspectIndex))
  }

  const onReplaced = (): void => {
    consistencyCheck.onRestored(replicas.clock.timestampMillis)
    // The state with which the node starts is no news.
    if (node.applier.appliedIndex() === 0) reported = describeMachines(replicas)
  }

  const { snapshotIndex } = node.recovered
  const filesIndex = LogIndex.LogIndex.make(disk?.index ?? 0)

  /** The other machines apply the entries up to the position of the files, and only that counts as the restored state. */
  const catchUpWithFiles: Application["recover"] = Effect.fnUntraced(function* (onRestored) {
    const { log } = node.state()
    let sizeBytes = 0
    const finish = (): void => {
      const { index } = replicas.clock
      if (index < filesIndex) return
      onReplaced()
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
      yield* Restoration.fromStore(replicas, disk, node.snapshots, snapshotIndex, (restored) => {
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

  const withBatch: NotYet["withBatch"] = (batch) => Effect.flatMap(change(batch), reportBatch)

  /** Postpones a `Migration` entry until the files have run its scripts, or are committed before a change of their engine. */
  const prepareFiles = (entry: LogEntry.LogEntry): NotYet | undefined => {
    preparedIndex = entry.index
    const planned = onDisk?.planMigration(entry)
    if (planned !== undefined) {
      const migrateThen = MigrationReport.wrap(node, expireWrites, planned.plan, planned.migrateThen)
      return new NotYet(
        (batch) => Effect.flatMap(migrateThen(batch), reportBatch),
        MigrationReads.make(entry, node.state)
      )
    }
    if (!replicas.needsCommitBefore(entry)) return undefined
    // Even before the start check, which this process cannot pass if a later entry needs a different engine.
    return new NotYet((batch) => Effect.andThen(onDisk!.commit, withBatch(batch)))
  }

  const applyCommitted: MachineApplier["apply"] = (entry, decoded) => {
    const postponed =
      entry.kind === "Migration" && entry.index > preparedIndex ? prepareFiles(entry) : undefined
    if (postponed !== undefined) return postponed
    lastHandler.name = undefined
    const reply = replicas.routeEntry(entry, decoded as Tagged | undefined)
    const failure = EntryResult.findFailure(entry, reply)
    if (failure !== undefined) failures.push(failure)
    if (!EntryResult.tookEffect(reply)) notApplied.add(entry.index)
    consistencyCheck.onApplied(entry, replicas.digest)
    startCheck.onApplied(entry)
    return reply
  }

  return {
    apply: applyCommitted,
    onApplied: (log, appliedIndex, beganMillis, endMillis) => {
      // A slow command uses up the time slice, so it is the last one of its batch.
      node.slowSteps.check("a command", beganMillis, endMillis)
      node.archive.current?.onApplied(log, appliedIndex)
      startCheck.onBatchEnd()
      for (const index of notApplied) {
        if (index > node.state().log.base.index) break
        notApplied.delete(index)
      }
    },
    withBatch,
    restore: (meta) => {
      const restoration = Restoration.begin(replicas, disk, meta)
      return {
        ...restoration,
        finish: () => {
          restoration.finish()
          onReplaced()
        },
        install: (reader, finish) => Effect.andThen(change(restoration.install(reader, finish)), logChanges)
      }
    },
    recover: filesIndex > snapshotIndex ? catchUpWithFiles : undefined,
    tookEffect: (index) => !notApplied.has(index)
  }
}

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
