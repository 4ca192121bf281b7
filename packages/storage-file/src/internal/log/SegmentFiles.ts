/**
 * Creates and removes the files of segments.
 *
 * A segment is created with its full size and its header under another name, and renamed when it is durable.
 * Then the log can continue in it with a single fsync. A segment leaves the log when the log begins after all
 * its entries, the oldest first. It is then retained for a while, and finally reused or deleted
 * (`RetainedSegments`).
 */
import type { StorageError, StoreOwner } from "@effect-raft/core/RaftStorage"
import type { LogIndex } from "@effect-raft/core/LogEntry"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import type { LogDirectory, LogFile } from "../fs/LogFileSystem.ts"
import * as Record from "./Record.ts"
import * as SectorFormat from "./SectorFormat.ts"
import * as SegmentHeader from "./SegmentHeader.ts"

export interface SegmentOptions {
  readonly owner: StoreOwner
  /** Size of a segment. A batch that does not fit gets a larger one. */
  readonly segmentBytes: number
}

/** A segment before the current one. It gets no more batches. */
export interface ClosedSegment extends SegmentHeader.SegmentHeader {
  /** The largest index of all entries in it, including truncated ones; 0 if it has none. */
  readonly maxIndex: LogIndex
}

const pageBytes = 4096

/** The size of a segment with space for records up to `neededEnd`. */
export const fileBytesFor = (segmentBytes: number, neededEnd = 0): number =>
  Math.ceil(Math.max(segmentBytes, SectorFormat.offsetOf(neededEnd)) / pageBytes) * pageBytes

/** Whether a segment of the usual size has space for records up to `neededEnd`. */
export const isOfUsualSize = (segmentBytes: number, neededEnd: number): boolean =>
  fileBytesFor(segmentBytes, neededEnd) === fileBytesFor(segmentBytes)

const unfinishedNameOf = (number: number): string =>
  SegmentHeader.nameOf(number) + SegmentHeader.unfinishedSuffix

/** A new segment, ready for its first record. */
export interface NewSegment {
  readonly header: SegmentHeader.SegmentHeader
  readonly file: LogFile
  /** The position of the next record. */
  readonly position: number
}

export interface NewSegmentOptions extends SegmentOptions {
  readonly number: number
  /** It must have space for records up to this position. */
  readonly neededEnd: number
  /** The number of a retired segment. Its file may be reused. */
  readonly retired?: number | undefined
  /** The first record of a new log, with sequence number 1. Other segments are created empty. */
  readonly opening?: Record.Opening
}

/** Creates a segment. It replaces an empty one with the same number. */
export const make = (
  directory: LogDirectory,
  options: NewSegmentOptions
): Effect.Effect<NewSegment, StorageError> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(allocationFor(directory, options, restore), (allocation) =>
      restore(begin(directory, allocation, options)).pipe(
        Effect.flatMap((segment) => underItsName(directory, segment)),
        Effect.ensuring(allocation.file.close)
      )
    )
  )

/** Removes an unfinished segment. */
export const clear = Effect.fnUntraced(function* (directory: LogDirectory, number: number) {
  const unfinished = unfinishedNameOf(number)
  if ((yield* directory.list).includes(unfinished)) yield* directory.remove(unfinished)
})

/** Opens the file again under its new name, so that later errors have this name. */
const underItsName = (directory: LogDirectory, segment: Omit<NewSegment, "file">) =>
  Effect.map(directory.open(SegmentHeader.nameOf(segment.header.number)), (file): NewSegment => ({
    ...segment,
    file
  }))

/** A file for a new segment, with an unfinished name. */
interface Allocation {
  readonly file: LogFile
  readonly fileBytes: number
  /** The salt of the segment that used this file before. */
  readonly previousSalt: number | undefined
}

/** Allows interruption where no file can be left open. */
type Restore = <A, E>(effect: Effect.Effect<A, E>) => Effect.Effect<A, E>

const allocationFor = Effect.fnUntraced(function* (
  directory: LogDirectory,
  options: NewSegmentOptions,
  restore: Restore
) {
  const { neededEnd, number, retired, segmentBytes } = options
  const fileBytes = fileBytesFor(segmentBytes, neededEnd)
  const renewed =
    retired === undefined ? undefined : yield* renew(directory, { fileBytes, number, retired }, restore)
  if (renewed !== undefined) return renewed
  const file = yield* directory.create(unfinishedNameOf(number), fileBytes)
  return { file, fileBytes, previousSalt: undefined } satisfies Allocation
})

/**
 * Reuses the file of a retired segment; `undefined` if its header is damaged or unreadable, or if it has a
 * different size than segments have now.
 */
const renew = (
  directory: LogDirectory,
  wanted: { readonly fileBytes: number; readonly number: number; readonly retired: number },
  restore: Restore
): Effect.Effect<Allocation | undefined, StorageError> => {
  const { fileBytes, number, retired } = wanted
  const name = SegmentHeader.retiredNameOf(retired)
  const take = Effect.fnUntraced(function* (file: LogFile) {
    const header = yield* restore(readHeader(file, name))
    if (isFit(header, wanted)) {
      yield* directory.rename(name, unfinishedNameOf(number))
      return { file, fileBytes, previousSalt: header.salt } satisfies Allocation
    }
    yield* directory.remove(name)
    yield* file.close
    return undefined
  })
  return Effect.flatMap(directory.open(name), (file) => Effect.onError(take(file), () => file.close))
}

const readHeader = Effect.fnUntraced(
  function* (file: LogFile, name: string) {
    const start = yield* file.read(0, SegmentHeader.headerBytes)
    const header = SegmentHeader.decode(start, name, yield* file.sizeBytes)
    return "_tag" in header ? undefined : header
  },
  // The error's own message would advise replacing this node, which does not depend on the file.
  Effect.catch(({ reason }) =>
    Effect.as(
      Effect.logWarning(`${reason.location} is unreadable, and is not reused. Check this node's disk`),
      undefined
    )
  )
)

const isFit = (
  header: SegmentHeader.SegmentHeader | undefined,
  { fileBytes, retired }: { readonly fileBytes: number; readonly retired: number }
): header is SegmentHeader.SegmentHeader =>
  header !== undefined && header.number === retired && header.fileBytes === fileBytes

/** A segment has its name only once its beginning and its size are durable. */
const begin = Effect.fnUntraced(function* (
  directory: LogDirectory,
  { file, fileBytes, previousSalt }: Allocation,
  { owner, number, opening }: NewSegmentOptions
) {
  const salt = Record.saltOf(yield* Random.next, previousSalt)
  const header: SegmentHeader.SegmentHeader = { owner, salt, number, fileBytes }
  const start = [SegmentHeader.encode(header), ...firstRecord(header, opening)]
  yield* file.write(start, 0)
  yield* file.sync
  yield* directory.rename(unfinishedNameOf(number), SegmentHeader.nameOf(number))
  yield* directory.sync
  const openingBytes = opening === undefined ? 0 : Record.openingBytes(opening)
  return { header, position: SegmentHeader.headerBytes + openingBytes }
})

const firstRecord = (
  header: SegmentHeader.SegmentHeader,
  opening: Record.Opening | undefined
): ReadonlyArray<Uint8Array> => {
  if (opening === undefined) return []
  const segmentMarks = Record.marksOf(header)
  const { parts } = Record.makeEncoder().opening(opening, { sequence: 1, segmentMarks })
  // It is shorter than a sector, so there is only one portion.
  const portions = SectorFormat.makeLayout()(parts, SegmentHeader.headerBytes, segmentMarks.stamp)
  return Array.from(portions, ({ bytes }) => bytes)
}

/** Removes the segments with these numbers, the oldest first. */
export const removeAll = Effect.fnUntraced(function* (
  directory: LogDirectory,
  numbers: ReadonlyArray<number>
) {
  if (numbers.length === 0) return
  yield* Effect.forEach(numbers, (number) => directory.remove(SegmentHeader.nameOf(number)), {
    discard: true
  })
  yield* directory.sync
})

/**
 * Removes unfinished segments after a crash. Up to `kept` retired segments are kept for reuse, and their
 * numbers are returned. A retired segment is removed if its old name exists too, because both may be the same
 * file.
 */
export const removeLeftovers = Effect.fnUntraced(function* (directory: LogDirectory, kept: number) {
  const names = yield* directory.list
  const retired = SegmentHeader.retiredNumbersOf(names)
    .filter((number) => !names.includes(SegmentHeader.nameOf(number)))
    .slice(0, kept)
  const keptNames = retired.map(SegmentHeader.retiredNameOf)
  const unnecessary = names.filter(
    (name) => SegmentHeader.isUnfinishedOrRetired(name) && !keptNames.includes(name)
  )
  yield* Effect.forEach(unnecessary, directory.remove, { discard: true })
  return retired
})
