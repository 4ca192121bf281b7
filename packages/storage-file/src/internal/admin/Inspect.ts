/**
 * Reports the contents of a data directory. It changes nothing, and also works on damaged directories and
 * while the node runs. A write of a running node can look like a torn write.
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

const maxAttempts = 5

/** Fails with `IoFailed` if it cannot read, and with `NotAStore` if the directory is not a store. */
export const inspect = (path: string): Effect.Effect<InspectionReport, StorageError, LogFileSystem> =>
  Effect.flatMap(LogFileSystem, (files) => Effect.flatMap(files.openReadOnly(path), inspectStore))

/** Adds the damage that `verifyState` finds to the report on an otherwise intact store. */
export const addStateVerdict = (
  report: InspectionReport,
  verifyState: Effect.Effect<void, StorageError>
): Effect.Effect<InspectionReport, StorageError> =>
  report.verdict._tag === "Sound" || report.verdict._tag === "TornTail"
    ? Effect.map(orProblem(verifyState), ({ problem }) =>
        problem === undefined ? report : { ...report, verdict: refusal(problem) }
      )
    : Effect.succeed(report)

const inspectStore = Effect.fnUntraced(function* (directory: ReadableDirectory) {
  for (let attempt = 1; ; attempt++) {
    const names = (yield* directory.list).toSorted()
    const report = yield* Effect.result(scanAll(directory, names))
    // If a running node has created or removed files meanwhile, the parts of the report may not match.
    const hasChanged = names.join("/") !== (yield* directory.list).toSorted().join("/")
    // A running node also writes to existing files, so damage is reported only if it is found twice.
    const isNew = attempt === 1 && Result.isSuccess(report) && report.success.verdict._tag === "Damaged"
    if ((!hasChanged && !isNew) || attempt === maxAttempts) return yield* Effect.fromResult(report)
  }
})

const scanAll = Effect.fnUntraced(function* (directory: ReadableDirectory, names: ReadonlyArray<string>) {
  const reason =
    StoreDirectory.unknownFilesIn(directory.path, names) ??
    StoreDirectory.unfinishedRestoreIn(directory.path, names)
  if (reason !== undefined) return yield* new RaftStorage.StorageError({ reason })
  const numbers = SegmentHeader.numbersOf(names)
  const segments = yield* Effect.forEach(numbers, (number) => segment(directory, number))
  const snapshots = yield* Effect.forEach(names.filter(SnapshotFormat.isSnapshotName), (name) =>
    snapshot(directory, name)
  )
  const parts = yield* Effect.forEach(names.filter(SnapshotFormat.isPartName), (name) =>
    part(directory, name)
  )
  const owner = [...segments, ...snapshots].find((look) => look.owner !== null)?.owner ?? null
  const ids = yield* orProblem(StoreDirectory.read(directory))
  const log = yield* readLog(directory, owner, numbers, segments[0]?.problem)
  const report: InspectionReport = {
    directory: directory.path,
    lastOpenedBy: yield* ownerOf(directory, names),
    owner,
    ids: ids.found === undefined ? null : { storeId: ids.found.storeId, cluster: ids.found.cluster },
    machines: ids.found?.machines?.map(({ name }) => name) ?? [],
    log: log.found === undefined ? null : summaryOf(log.found.state),
    segments: segments.map((look) => look.report),
    snapshots: snapshots.map((look) => look.report),
    parts,
    retainedFiles: names.filter(SegmentHeader.isRetained),
    stateFiles: names.filter(isDatabaseFile),
    verdict: judge(directory, { names, log, ids, newest: snapshots.at(-1) })
  }
  return report
})

const ownerOf = (directory: ReadableDirectory, names: ReadonlyArray<string>) =>
  names.includes(ownerFileName)
    ? Effect.map(directory.read(ownerFileName), (bytes) => new TextDecoder().decode(bytes).trim())
    : Effect.succeed(null)

interface LogScan {
  readonly found: Recovery.RecoveredLog | undefined
  readonly problem: Problem | undefined
}

/** Reads the log as a node does when it starts. */
const readLog = (
  directory: ReadableDirectory,
  owner: StoreOwner | null,
  numbers: ReadonlyArray<number>,
  validateFirst: Problem | undefined
): Effect.Effect<LogScan, StorageError> =>
  owner === null || numbers.length === 0
    ? Effect.succeed({ found: undefined, problem: validateFirst })
    : orProblem(Recovery.recover(directory, owner, numbers))

const summaryOf = (state: RaftStorage.StoredState): NonNullable<InspectionReport["log"]> => ({
  currentTerm: state.hardState.currentTerm,
  votedFor: state.hardState.votedFor,
  base: state.base,
  lastIndex: lastIndexOf(state),
  entries: rangesOf(state.blocks)
})

interface Findings {
  readonly names: ReadonlyArray<string>
  readonly log: LogScan
  readonly ids: { readonly found: StoredIdentity | undefined; readonly problem: Problem | undefined }
  readonly newest: Scan<SnapshotReport> | undefined
}

/** The result for a node that starts here, with the first problem that it would find. */
const judge = (directory: ReadableDirectory, { ids, log, names, newest }: Findings): Verdict => {
  if (newest?.problem !== undefined) return refusal(newest.problem)
  if (ids.problem !== undefined) return refusal(ids.problem)
  if (log.problem !== undefined) return refusal(log.problem)
  if (log.found === undefined) {
    const lost = StoreDirectory.lostLogIn(directory.path, names)
    return lost === undefined ? { _tag: "Empty" } : refusal(lost)
  }
  const { ahead, position, segment, state, tornBytes } = log.found
  if (ids.found === undefined && isUsed(state))
    return damaged(
      join(directory.path, StoreDirectory.identityFileName),
      0,
      "the file is missing, but there is a log"
    )
  const detail = RaftStorage.validateBase({ base: state.base, blocks: [] }, newest?.report.meta ?? undefined)
  if (detail !== undefined) return damaged(directory.path, 0, detail)
  // Without state machines, the state is in an engine of the user's, which may be anywhere.
  const hasMachines = ids.found?.machines?.length !== 0
  if (hasMachines && newest?.report.meta?.ownFileBytes !== undefined && !names.some(isDatabaseFile))
    return damaged(directory.path, 0, "the state is a database, but its files (state.N.db*) are missing")
  if (newest !== undefined && judgeSnapshot(ids.found, newest.report.meta?.lastIndex) === "Rejected")
    return damaged(
      join(directory.path, newest.report.name),
      0,
      "the node's start check has rejected this snapshot, because other nodes had a different state"
    )
  const fileOf = (number: number) => join(directory.path, SegmentHeader.nameOf(number))
  if (ahead !== undefined && ahead.tornBytes > 0) {
    const offset = SegmentHeader.headerBytes
    return { _tag: "TornTail", file: fileOf(ahead.number), offset, bytes: ahead.tornBytes }
  }
  const offset = SectorFormat.offsetOf(position)
  return tornBytes === 0
    ? { _tag: "Sound" }
    : { _tag: "TornTail", file: fileOf(segment.number), offset, bytes: tornBytes }
}

const refusal = (problem: Problem): Verdict => {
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

/** The report on a file, with the owner in it and a problem that makes a node refuse it. */
export interface Scan<Report> {
  readonly report: Report
  readonly owner: StoreOwner | null
  readonly problem: Problem | undefined
}

export type Problem = StorageError["reason"]

/** Returns errors as problems, except errors of the disk. */
const orProblem = <A>(look: Effect.Effect<A, StorageError>) =>
  Effect.matchEffect(look, {
    onSuccess: (found) => Effect.succeed({ found, problem: undefined }),
    onFailure: (error) =>
      error.reason._tag === "IoFailed"
        ? Effect.fail(error)
        : Effect.succeed({ found: undefined, problem: error.reason })
  })

const segment = (directory: ReadableDirectory, number: number) => {
  const name = SegmentHeader.nameOf(number)
  return useFile(directory, name, (file) =>
    Effect.gen(function* () {
      const location = join(directory.path, name)
      const { found: header, problem: unread } = yield* orProblem(SegmentReader.readHeader(file, location))
      if (header === undefined) {
        const report = unreadSegment(name, yield* file.sizeBytes, unread)
        return { owner: null, problem: unread, report } satisfies Scan<SegmentReport>
      }
      const { fileBytes } = header
      const { records, scan } = yield* SegmentReader.readRecords(file, location, header, fileBytes)
      const { entries, problem } = entriesOf(records, scan)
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

const unreadSegment = (name: string, fileBytes: number, problem: Problem): SegmentReport => ({
  name,
  fileBytes,
  usedBytes: 0,
  records: 0,
  entries: [],
  isSealed: false,
  problem: problem.message
})

const entriesOf = (bytes: Uint8Array, { records }: SegmentReader.SegmentScan) => {
  const blocks: Array<LogEntry.EntryBlock> = []
  for (const { at, header } of records) {
    const batch = Record.readBatch(bytes, at, header)
    if (batch instanceof LogEntry.MalformedBlock) return { entries: rangesOf(blocks), problem: batch.message }
    for (const block of batch.blocks) blocks.push(block)
  }
  return { entries: rangesOf(blocks), problem: null }
}

/** The entries of these blocks as ranges of one term each, in the order of their writes. */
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

const snapshot = (directory: ReadableDirectory, name: string) => {
  const location = join(directory.path, name)
  return useFile(directory, name, (file) =>
    Effect.gen(function* () {
      const { found: header } = yield* orProblem(SnapshotFile.readHeader(file, location))
      const { found, problem } = yield* orProblem(SnapshotFile.verify(file, location))
      const report: SnapshotReport = {
        name,
        fileBytes: yield* file.sizeBytes,
        meta: header?.meta ?? null,
        sizeBytes: found?.sizeBytes ?? null,
        problem: problem?.message ?? null
      }
      const look: Scan<SnapshotReport> = { owner: header?.owner ?? null, problem, report }
      return look
    })
  )
}

const part = (directory: ReadableDirectory, name: string) =>
  useFile(directory, name, (file) =>
    Effect.gen(function* () {
      const { found: header } = yield* orProblem(SnapshotFile.readHeader(file, join(directory.path, name)))
      const chunks =
        header === undefined ? 0 : yield* SnapshotFile.forEachFullChunk(file, header, () => Effect.void)
      const report: PartReport = {
        name,
        fileBytes: yield* file.sizeBytes,
        meta: header?.meta ?? null,
        wholeBytes: chunks * (header?.chunkBytes ?? 0)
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
  /** Up to the end of the last complete record; only the header in an empty segment. */
  usedBytes: Schema.Natural,
  /** The number of complete records, without opening and seal. */
  records: Schema.Natural,
  /** The entries in this file, including truncated ones. */
  entries: Schema.Array(EntryRange),
  isSealed: Schema.Boolean,
  /** An error in this file. */
  problem: Schema.NullOr(Schema.String)
})
type SegmentReport = typeof SegmentReport.Type

/** What the file of a snapshot contains. */
const SnapshotReport = Schema.Struct({
  name: Schema.String,
  fileBytes: Schema.Natural,
  /** `null` if the header cannot be read. */
  meta: Schema.NullOr(SnapshotMeta),
  /** Bytes of the contents. */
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
  /** Bytes of the complete chunks. */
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
  parts: Schema.Array(PartReport),
  /**
   * The compacted segments that are kept for peers. They are not checked, because the node does not need
   * them.
   */
  retainedFiles: Schema.Array(Schema.String),
  /**
   * The files of a database. They are not opened, because closing them would release the locks of a node in
   * this process.
   */
  stateFiles: Schema.Array(Schema.String),
  verdict: Verdict
})
export type InspectionReport = typeof InspectionReport.Type
