/**
 * Reports the contents of a node's data directory, for `FileAdmin.inspect` and `Recover`. The report
 * describes the log's segments and the snapshots, and ends with a _verdict_: what a node would do if it
 * started on the directory. `FileScans` reads the single files, and `StartVerdict` decides the verdict.
 *
 * Nothing is changed or locked, so this also works while the node runs. But a write that is under way can
 * then look like a torn write, one that a crash has left incomplete.
 *
 * A _problem_ is a reason for which a node would refuse a file, such as damage. It goes into the report, and
 * the inspection continues. The inspection itself fails only with `IoFailed`, if it cannot read, and with
 * `NotAStore`.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import { isDatabaseFile, lastIndexOf } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { LogFileSystem, ownerFileName, type ReadableDirectory } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as Recovery from "../log/Recovery.ts"
import * as SegmentHeader from "../log/SegmentHeader.ts"
import * as SnapshotFormat from "../snapshots/SnapshotFormat.ts"
import { catchProblem, type Problem, rangesOf, scanPart, scanSegment, scanSnapshot } from "./FileScans.ts"
import type { InspectionReport } from "./InspectionReport.ts"
import { type Finding, judge, toVerdict } from "./StartVerdict.ts"

/** A busy node may change its files during every scan, so after this many the last one is reported. */
const maxScans = 5

/** Fails with `IoFailed` if it cannot read, and with `NotAStore` if the directory is not a store. */
export const inspect = (path: string): Effect.Effect<InspectionReport, StorageError, LogFileSystem> =>
  Effect.flatMap(LogFileSystem, (files) => Effect.flatMap(files.openReadOnly(path), inspectStore))

/**
 * Runs `verifyState`, which checks the files of a database, and makes any damage that it finds the verdict.
 * The check is skipped if the store is empty, or if a node would refuse it anyway.
 */
export const addStateVerdict = (
  report: InspectionReport,
  verifyState: Effect.Effect<void, StorageError>
): Effect.Effect<InspectionReport, StorageError> => {
  const isIntact = report.verdict._tag === "Sound" || report.verdict._tag === "TornTail"
  if (!isIntact) return Effect.succeed(report)
  return Effect.map(catchProblem(verifyState), ({ problem }) =>
    problem === undefined ? report : { ...report, verdict: toVerdict(problem) }
  )
}

/** Scans the directory, and repeats the scan if a running node may have disturbed it. */
const inspectStore = Effect.fnUntraced(function* (directory: ReadableDirectory) {
  for (let scanCount = 1; ; scanCount++) {
    const namesBefore = (yield* directory.list).toSorted()
    // A failed scan may be repeated too, because the node may have removed a file just before it was opened.
    const result = yield* Effect.result(scanAll(directory, namesBefore))
    const namesAfter = (yield* directory.list).toSorted()

    // If the node has created or removed files during the scan, the parts of the report may not fit together.
    const haveNamesChanged = namesBefore.join("/") !== namesAfter.join("/")
    // The node also writes to existing files, which can look like damage. So if the first scan finds damage,
    // a second one has to confirm it.
    const needsConfirmation =
      scanCount === 1 && Result.isSuccess(result) && result.success.verdict._tag === "Damaged"
    const isReliable = !haveNamesChanged && !needsConfirmation
    if (isReliable || scanCount === maxScans) return yield* Effect.fromResult(result)
  }
})

/**
 * Makes the report from one pass over the files. `names` must be sorted, so that the newest snapshot is last.
 */
const scanAll = Effect.fnUntraced(function* (directory: ReadableDirectory, names: ReadonlyArray<string>) {
  const notAStore =
    StoreDirectory.unknownFilesIn(directory.path, names) ??
    StoreDirectory.unfinishedRestoreIn(directory.path, names)
  if (notAStore !== undefined) return yield* new RaftStorage.StorageError({ reason: notAStore })

  // Each file is first read on its own, so that the report shows the intact ones even if the log as a whole
  // cannot be read.
  const segmentNumbers = SegmentHeader.numbersOf(names)
  const segments = yield* Effect.forEach(segmentNumbers, (number) => scanSegment(directory, number))
  const snapshots = yield* Effect.forEach(names.filter(SnapshotFormat.isSnapshotName), (name) =>
    scanSnapshot(directory, name)
  )
  const parts = yield* Effect.forEach(names.filter(SnapshotFormat.isPartName), (name) =>
    scanPart(directory, name)
  )

  // The header of every segment and snapshot names the store's owner. The first readable one counts.
  const owner = [...segments, ...snapshots].find((scan) => scan.owner !== null)?.owner ?? null
  const identity = yield* catchProblem(StoreDirectory.read(directory))
  const log = yield* readLog(directory, owner, segmentNumbers, segments[0]?.problem)
  const report: InspectionReport = {
    directory: directory.path,
    lastOpenedBy: yield* readLastOpenedBy(directory, names),
    owner,
    ids:
      identity.found === undefined
        ? null
        : { storeId: identity.found.storeId, cluster: identity.found.cluster },
    machines: identity.found?.machines?.map(({ name }) => name) ?? [],
    log: log.found === undefined ? null : summaryOf(log.found.state),
    segments: segments.map((scan) => scan.report),
    snapshots: snapshots.map((scan) => scan.report),
    parts,
    retainedFiles: names.filter(SegmentHeader.isRetained),
    stateFiles: names.filter(isDatabaseFile),
    verdict: judge(directory, { names, owner, log, identity, newestSnapshot: snapshots.at(-1) })
  }
  return report
})

const readLastOpenedBy = (directory: ReadableDirectory, names: ReadonlyArray<string>) =>
  names.includes(ownerFileName)
    ? Effect.map(directory.read(ownerFileName), (bytes) => new TextDecoder().decode(bytes).trim())
    : Effect.succeed(null)

/**
 * Reads the whole log as a starting node does, which needs the owner. If there are segments but no owner,
 * none of their headers could be read, and the problem of the first segment is that of the log.
 */
const readLog = (
  directory: ReadableDirectory,
  owner: StoreOwner | null,
  segmentNumbers: ReadonlyArray<number>,
  firstSegmentProblem: Problem | undefined
): Effect.Effect<Finding<Recovery.RecoveredLog>, StorageError> =>
  owner === null || segmentNumbers.length === 0
    ? Effect.succeed({ found: undefined, problem: firstSegmentProblem })
    : catchProblem(Recovery.recover(directory, owner, segmentNumbers))

const summaryOf = (state: RaftStorage.StoredState): NonNullable<InspectionReport["log"]> => ({
  currentTerm: state.hardState.currentTerm,
  votedFor: state.hardState.votedFor,
  base: state.base,
  lastIndex: lastIndexOf(state),
  entries: rangesOf(state.blocks)
})
