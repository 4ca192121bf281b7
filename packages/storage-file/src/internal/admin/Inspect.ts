/**
 * Reports the contents of a node's data directory, for `FileAdmin.inspect` and `Recover`. The report
 * describes the log's segments and the snapshots, and ends with a _verdict_: what a node would do if it
 * started on the directory.
 *
 * Nothing is changed or locked, so this also works while the node runs. But a write that is under way can
 * then look like a _torn write_, one that a crash has left incomplete.
 *
 * A _problem_ is a reason for which a node would refuse a file, such as damage. It goes into the report, and
 * the inspection continues. The inspection itself fails only with `IoFailed`, if it cannot read, and with
 * `NotAStore`.
 */
import { join } from "node:path"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import {
  damageAdvice,
  isUsed,
  judgeSnapshot,
  lastIndexOf,
  LogEntry,
  LogIndex
} from "@effect-raft/core/unstable"
import { type StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import { SnapshotMeta, Term } from "@effect-raft/core/LogEntry"
import { NodeId, StoredIdentity } from "@effect-raft/core/Identity"
import { isDatabaseFile } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { LogFileSystem, ownerFileName, type ReadableDirectory, useFile } from "../fs/LogFileSystem.ts"
import * as StoreDirectory from "../fs/StoreDirectory.ts"
import * as Record from "../log/Record.ts"
import * as Recovery from "../log/Recovery.ts"
import * as SectorFormat from "../log/SectorFormat.ts"
import * as SegmentHeader from "../log/SegmentHeader.ts"
import * as SegmentReader from "../log/SegmentReader.ts"
import * as SnapshotFile from "../snapshots/SnapshotFile.ts"
import * as SnapshotFormat from "../snapshots/SnapshotFormat.ts"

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

/** What was read, or the problem that prevented it. Both are `undefined` if there was nothing to read. */
interface Finding<A> {
  readonly found: A | undefined
  readonly problem: Problem | undefined
}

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

interface Findings {
  readonly names: ReadonlyArray<string>
  readonly owner: StoreOwner | null
  readonly log: Finding<Recovery.RecoveredLog>
  readonly identity: Finding<StoredIdentity>
  readonly newestSnapshot: Scan<SnapshotReport> | undefined
}

/**
 * Predicts what a node would do if it started on this directory. Of several problems, only the first is
 * reported. Older snapshots and unfinished ones do not affect the verdict.
 */
const judge = (
  directory: ReadableDirectory,
  { identity, log, names, newestSnapshot, owner }: Findings
): Verdict => {
  const problem = newestSnapshot?.problem ?? identity.problem ?? log.problem
  if (problem !== undefined) return toVerdict(problem)
  if (log.found === undefined) {
    const lostLog = StoreDirectory.lostLogIn(directory.path, names)
    return lostLog === undefined ? { _tag: "Empty" } : toVerdict(lostLog)
  }

  // The log, the identity and the newest snapshot are each readable. The remaining checks are about how they
  // fit together.
  const { state } = log.found
  const snapshotMeta = newestSnapshot?.report.meta ?? undefined
  if (identity.found === undefined && isUsed(state))
    return damaged(
      join(directory.path, StoreDirectory.identityFileName),
      0,
      "the file is missing, but there is a log"
    )

  if (
    owner !== null &&
    newestSnapshot?.owner != null &&
    !StoreDirectory.isSameOwner(owner, newestSnapshot.owner)
  )
    return damaged(
      join(directory.path, newestSnapshot.report.name),
      0,
      `the snapshot belongs to ${StoreDirectory.describe(newestSnapshot.owner)}, but the log to ${StoreDirectory.describe(owner)}`
    )

  // The snapshot must cover all entries before the beginning of the log.
  const gapDetail = RaftStorage.validateBase({ base: state.base, blocks: [] }, snapshotMeta)
  if (gapDetail !== undefined) return damaged(directory.path, 0, gapDetail)

  // A snapshot with `ownFileBytes` is a _mark_, which leaves out the state that is kept in files of its own.
  // With state machines, these are database files in this directory. A node without state machines has the
  // user's storage engine, whose files may be anywhere.
  const isMark = snapshotMeta?.ownFileBytes !== undefined
  const hasMachines = identity.found?.machines?.length !== 0
  if (isMark && hasMachines && !names.some(isDatabaseFile))
    return damaged(directory.path, 0, "the state is a database, but its files (state.N.db*) are missing")

  if (newestSnapshot !== undefined && judgeSnapshot(identity.found, snapshotMeta?.lastIndex) === "Rejected")
    return damaged(
      join(directory.path, newestSnapshot.report.name),
      0,
      "the node's start check has rejected this snapshot, because other nodes had a different state"
    )
  return judgeTail(directory, log.found)
}

/** The verdict on an intact store, which depends on whether its log ends with a torn write. */
const judgeTail = (
  directory: ReadableDirectory,
  { ahead, position, segment, tornBytes }: Recovery.RecoveredLog
): Verdict => {
  const pathOf = (number: number) => join(directory.path, SegmentHeader.nameOf(number))
  // `ahead` is the next segment, if it was created in advance and has no complete record. A torn write in it
  // begins right after its header.
  if (ahead !== undefined && ahead.tornBytes > 0) {
    const offset = SegmentHeader.headerBytes
    return { _tag: "TornTail", file: pathOf(ahead.number), offset, bytes: ahead.tornBytes }
  }
  if (tornBytes === 0) return { _tag: "Sound" }
  const offset = SectorFormat.offsetOf(position)
  return { _tag: "TornTail", file: pathOf(segment.number), offset, bytes: tornBytes }
}

const toVerdict = (problem: Problem): Verdict => {
  const file = problem.location
  if (problem._tag === "UnsupportedFormat")
    return { _tag: "UnsupportedFormat", file, found: problem.found, supported: problem.supported }
  return problem._tag === "DamagedStore"
    ? damaged(file, problem.offset, problem.detail)
    : damaged(file, 0, problem.message)
}

const damaged = (file: string, offset: number, detail: string): Verdict => ({
  _tag: "Damaged",
  file,
  offset,
  detail,
  advice: damageAdvice
})

/** What one segment or snapshot shows when it is read on its own. */
export interface Scan<Report> {
  readonly report: Report
  /** The owner that the file's header names, or `null` if the header cannot be read. */
  readonly owner: StoreOwner | null
  /** Why a node would refuse the file. For a segment, this covers only the header. */
  readonly problem: Problem | undefined
}

export type Problem = StorageError["reason"]

/**
 * Turns a failure into a problem for the report. `IoFailed` stays a failure, because it says nothing about
 * the contents of the file.
 */
const catchProblem = <A>(read: Effect.Effect<A, StorageError>) =>
  Effect.matchEffect(read, {
    onSuccess: (found) => Effect.succeed({ found, problem: undefined }),
    onFailure: (error) =>
      error.reason._tag === "IoFailed"
        ? Effect.fail(error)
        : Effect.succeed({ found: undefined, problem: error.reason })
  })

const scanSegment = (directory: ReadableDirectory, number: number) => {
  const name = SegmentHeader.nameOf(number)
  return useFile(directory, name, (file) =>
    Effect.gen(function* () {
      const location = join(directory.path, name)
      const { found: header, problem: headerProblem } = yield* catchProblem(
        SegmentReader.readHeader(file, location)
      )
      if (header === undefined) {
        const report = unreadableSegmentReport(name, yield* file.sizeBytes, headerProblem)
        return { owner: null, problem: headerProblem, report } satisfies Scan<SegmentReport>
      }
      const { fileBytes } = header
      const { records: recordBytes, scan } = yield* SegmentReader.readRecords(
        file,
        location,
        header,
        fileBytes
      )
      const { entries, problem } = entriesOf(recordBytes, scan)
      const report = {
        name,
        fileBytes,
        usedBytes: SectorFormat.offsetOf(scan.end),
        records: scan.records.length,
        entries,
        isSealed: scan.isSealed,
        problem
      }
      return { owner: header.owner, problem: undefined, report } satisfies Scan<SegmentReport>
    })
  )
}

const unreadableSegmentReport = (name: string, fileBytes: number, problem: Problem): SegmentReport => ({
  name,
  fileBytes,
  usedBytes: 0,
  records: 0,
  entries: [],
  isSealed: false,
  problem: problem.message
})

/** Decodes the entries in a segment's records. It stops at the first malformed one, and reports it. */
const entriesOf = (bytes: Uint8Array, { records }: SegmentReader.SegmentScan) => {
  const blocks: Array<LogEntry.EntryBlock> = []
  for (const { at, header } of records) {
    const batch = Record.readBatch(bytes, at, header)
    if (batch instanceof LogEntry.MalformedBlock) return { entries: rangesOf(blocks), problem: batch.message }
    for (const block of batch.blocks) blocks.push(block)
  }
  return { entries: rangesOf(blocks), problem: null }
}

/**
 * Groups the entries of these blocks into ranges of consecutive indexes with the same term. The ranges are in
 * the order of the blocks, so they overlap if a later block has replaced entries.
 */
const rangesOf = (blocks: ReadonlyArray<LogEntry.EntryBlock>): ReadonlyArray<EntryRange> => {
  const ranges: Array<EntryRange> = []
  for (const block of blocks) {
    for (let index = block.firstIndex; index <= LogEntry.lastIndex(block); index = LogIndex.plus(index, 1)) {
      const term = LogEntry.termAt(block, index)
      const last = ranges.at(-1)
      if (last !== undefined && last.term === term && last.lastIndex === index - 1) {
        ranges[ranges.length - 1] = { ...last, lastIndex: index }
      } else {
        ranges.push({ term, firstIndex: index, lastIndex: index })
      }
    }
  }
  return ranges
}

const scanSnapshot = (directory: ReadableDirectory, name: string) => {
  const location = join(directory.path, name)
  return useFile(directory, name, (file) =>
    Effect.gen(function* () {
      // The header is read separately, so that the report has it even if the rest of the file is damaged.
      const { found: header } = yield* catchProblem(SnapshotFile.readHeader(file, location))
      const { found: verified, problem } = yield* catchProblem(SnapshotFile.verify(file, location))
      const report: SnapshotReport = {
        name,
        fileBytes: yield* file.sizeBytes,
        meta: header?.meta ?? null,
        sizeBytes: verified?.sizeBytes ?? null,
        problem: problem?.message ?? null
      }
      const scan: Scan<SnapshotReport> = { owner: header?.owner ?? null, problem, report }
      return scan
    })
  )
}

/** A _part_ is an unfinished snapshot. Its chunks are counted, and a bad header is not a problem. */
const scanPart = (directory: ReadableDirectory, name: string) =>
  useFile(directory, name, (file) =>
    Effect.gen(function* () {
      const { found: header } = yield* catchProblem(SnapshotFile.readHeader(file, join(directory.path, name)))
      const chunkCount =
        header === undefined ? 0 : yield* SnapshotFile.forEachFullChunk(file, header, () => Effect.void)
      const report: PartReport = {
        name,
        fileBytes: yield* file.sizeBytes,
        meta: header?.meta ?? null,
        wholeBytes: chunkCount * (header?.chunkBytes ?? 0)
      }
      return report
    })
  )

// The schema of the report. Scripts read it as JSON, so its form should not change.

/** Consecutive entries of one term. */
const EntryRange = Schema.Struct({
  term: Term,
  firstIndex: LogIndex.LogIndex,
  lastIndex: LogIndex.LogIndex
})
type EntryRange = typeof EntryRange.Type

/** What a segment of the log contains. */
const SegmentReport = Schema.Struct({
  name: Schema.String,
  fileBytes: Schema.Natural,
  /** The offset at which the last complete record ends. In an empty segment, it is the size of the header. */
  usedBytes: Schema.Natural,
  /**
   * The number of complete records. It leaves out the _opening_, which holds the state of the log at the
   * start of the segment, and the _seal_.
   */
  records: Schema.Natural,
  /** The entries in this file, including those that the log has since truncated. */
  entries: Schema.Array(EntryRange),
  /** Whether the segment ends with a seal, a record that says that the log continues in the next one. */
  isSealed: Schema.Boolean,
  /** Why the header or a complete record cannot be decoded; otherwise `null`. */
  problem: Schema.NullOr(Schema.String)
})
type SegmentReport = typeof SegmentReport.Type

/** What the file of a snapshot contains. */
const SnapshotReport = Schema.Struct({
  name: Schema.String,
  fileBytes: Schema.Natural,
  /** `null` if the header cannot be read. */
  meta: Schema.NullOr(SnapshotMeta),
  /** The size of the snapshot's contents; `null` if the file has a problem. */
  sizeBytes: Schema.NullOr(Schema.Natural),
  /** An error in this file; `null` if all checksums match. */
  problem: Schema.NullOr(Schema.String)
})
type SnapshotReport = typeof SnapshotReport.Type

/** An unfinished snapshot. It will be continued or removed. */
const PartReport = Schema.Struct({
  name: Schema.String,
  fileBytes: Schema.Natural,
  meta: Schema.NullOr(SnapshotMeta),
  /** How many bytes of the contents are in complete chunks. */
  wholeBytes: Schema.Natural
})
type PartReport = typeof PartReport.Type

/** What a node does when it starts on the directory. */
const Verdict = Schema.TaggedUnion({
  /** It creates a new store. */
  Empty: {},
  /** It starts. */
  Sound: {},
  /** It removes an incomplete write, on which no acknowledged write depends, and starts. */
  TornTail: { file: Schema.String, offset: Schema.Natural, bytes: Schema.Natural },
  /**
   * It does not start, because bytes are missing or have changed, or its start check has rejected its
   * snapshot.
   */
  Damaged: {
    file: Schema.String,
    offset: Schema.Natural,
    detail: Schema.String,
    advice: Schema.String
  },
  /** It does not start, because a file has another format version. */
  UnsupportedFormat: { file: Schema.String, found: Schema.Natural, supported: Schema.Natural }
})
type Verdict = typeof Verdict.Type

/**
 * What the directory of a node contains.
 *
 * @since 0.1.0
 * @category models
 */
export const InspectionReport = Schema.Struct({
  directory: Schema.String,
  /** The last process that opened it, as text; `null` if unknown. */
  lastOpenedBy: Schema.NullOr(Schema.String),
  /** The node, group and cluster that the store belongs to; `null` if no readable file names them. */
  owner: Schema.NullOr(StoreOwner),
  /**
   * The ids of the store and of its cluster, and the cluster's bootstrap members; `null` if they cannot be
   * read, or are missing.
   */
  ids: Schema.NullOr(StoredIdentity),
  /**
   * The names of the state machines with which the node has run. The newest snapshot says which of them were
   * removed.
   */
  machines: Schema.Array(Schema.String),
  /** The state of the whole log; `null` if it cannot be read. */
  log: Schema.NullOr(
    Schema.Struct({
      currentTerm: Term,
      votedFor: Schema.NullOr(NodeId),
      base: Schema.Struct({ index: LogIndex.LogIndex, term: Term }),
      lastIndex: LogIndex.LogIndex,
      entries: Schema.Array(EntryRange)
    })
  ),
  segments: Schema.Array(SegmentReport),
  /** Ordered from oldest to newest. */
  snapshots: Schema.Array(SnapshotReport),
  /** Unfinished snapshots. */
  parts: Schema.Array(PartReport),
  /**
   * The compacted segments that are kept for peers. They are not checked, because the node does not need
   * them.
   */
  retainedFiles: Schema.Array(Schema.String),
  /**
   * The files of a database. They are only listed. If a node in this process had one of them locked, opening
   * and closing it here would release that lock.
   */
  stateFiles: Schema.Array(Schema.String),
  /** What a node does when it starts on the directory. */
  verdict: Verdict
})
export type InspectionReport = typeof InspectionReport.Type
