/**
 * Reads one file of a node's data directory on its own, and describes it for the report of `Inspect`.
 *
 * A _problem_ is a reason for which a node would refuse a file, such as damage. It is part of the result. A
 * scan fails only with `IoFailed`, if it cannot read.
 */
import { join } from "node:path"
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { type ReadableDirectory, useFile } from "../fs/LogFileSystem.ts"
import * as Record from "../log/Record.ts"
import * as SectorFormat from "../log/SectorFormat.ts"
import * as SegmentHeader from "../log/SegmentHeader.ts"
import * as SegmentReader from "../log/SegmentReader.ts"
import * as SnapshotFile from "../snapshots/SnapshotFile.ts"
import type { EntryRange, PartReport, SegmentReport, SnapshotReport } from "./InspectionReport.ts"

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
export const catchProblem = <A>(read: Effect.Effect<A, StorageError>) =>
  Effect.matchEffect(read, {
    onSuccess: (found) => Effect.succeed({ found, problem: undefined }),
    onFailure: (error) =>
      error.reason._tag === "IoFailed"
        ? Effect.fail(error)
        : Effect.succeed({ found: undefined, problem: error.reason })
  })

/** Reads a segment, one file of the log, up to its last complete record. */
export const scanSegment = (directory: ReadableDirectory, number: number) => {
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
export const rangesOf = (blocks: ReadonlyArray<LogEntry.EntryBlock>): ReadonlyArray<EntryRange> => {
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

/** Reads a finished snapshot, and verifies all its checksums. */
export const scanSnapshot = (directory: ReadableDirectory, name: string) => {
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
export const scanPart = (directory: ReadableDirectory, name: string) =>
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
