/**
 * Segments that the log no longer needs, but a peer may (docs/decisions/catching-up.md).
 *
 * When a snapshot covers a segment, the segment gets a name that says which entries it has, so a start does
 * not open it. The node itself never depends on such a file, and anyone may delete it. The oldest ones are
 * reused or deleted when the node wants fewer, or when the volume runs low.
 */
import { join } from "node:path"
import type { StoredEntries } from "@effect-raft/core/RaftStorage"
import { diskReserveBytes, LogEntry, type LogIndex } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { useFile } from "../fs/LogFileSystem.ts"
import type { OpenLog } from "./OpenLog.ts"
import * as SegmentFiles from "./SegmentFiles.ts"
import * as SegmentHeader from "./SegmentHeader.ts"
import * as SegmentReader from "./SegmentReader.ts"
import * as Slices from "./Slices.ts"

/**
 * The number of segments that are kept for reuse. With default settings, a snapshot frees about this many.
 */
export const maxRetired = 4

/**
 * The default cap, and the part of the volume that retained files leave free. SQL's quota takes a quarter of
 * the volume, and its copies may take two more.
 */
const partOfVolume = 1 / 8

/** For file systems that report no size. */
const assumedVolumeBytes = 64 * 1024 ** 3

/** Other groups and programs may fill the volume while this log is idle, so a timer checks it. */
const checkMillis = 500

/** How much of a surplus one check deletes. Freeing gigabytes at once would stall the log's fsyncs. */
const stepBytes = 64 * 1024 * 1024

const totalBytesOf = (segments: ReadonlyArray<{ readonly fileBytes: number }>): number =>
  segments.reduce((sum, { fileBytes }) => sum + fileBytes, 0)

/** Finds the retained segments when the log is opened, and watches the volume until it is closed. */
export const open = Effect.fnUntraced(function* (log: OpenLog) {
  const { closed, directory, extent, retained, retired, segment, slices } = log
  for (const found of SegmentHeader.retainedIn(yield* directory.list).toReversed()) {
    const { fileBytes, firstIndex, lastIndex, number } = found
    // After a crash a file may have two names. And a segment that is not older than the log is not from it.
    if (number >= (retained[0] ?? closed[0] ?? segment).number || retired.includes(number)) {
      yield* directory.remove(SegmentHeader.retainedNameOf(found))
      continue
    }
    retained.unshift(found)
    if (firstIndex <= lastIndex && lastIndex + 1 === (slices[0]?.firstIndex ?? extent.lastIndex + 1))
      slices.unshift({
        number,
        header: undefined,
        firstIndex,
        lastIndex,
        start: 0,
        end: fileBytes,
        records: 0
      })
  }
  const bytes = totalBytesOf(retained)
  log.retention = () => ({ bytes, maxBytes: Infinity })
  yield* makeRoom(log)
  const check = log.hasRetained.whenOpen(
    Effect.delay(trimOrWarn(log, { maxSurplusBytes: stepBytes }), checkMillis)
  )
  yield* Effect.forkIn(Effect.forever(check), log.scope)
})

/** Retains the oldest closed segments, which a snapshot covers. */
export const add = (log: OpenLog, covered: ReadonlyArray<SegmentFiles.ClosedSegment>) =>
  log.names.withPermit(
    Effect.gen(function* () {
      for (const { fileBytes, number } of covered) {
        const own = log.slices.filter((slice) => slice.number === number)
        const kept = {
          number,
          fileBytes,
          firstIndex: own[0]?.firstIndex ?? 1,
          lastIndex: own.at(-1)?.lastIndex ?? 0
        }
        yield* log.directory.rename(SegmentHeader.nameOf(number), SegmentHeader.retainedNameOf(kept))
        log.closed = log.closed.slice(1)
        log.retained.push(kept)
      }
      yield* trim(log, { maxSurplusBytes: totalBytesOf(covered), maxReused: maxRetired - log.retired.length })
    })
  )

/** Deletes retained segments if the volume is running low, or would be after `neededBytes` are written. */
export const makeRoom = (log: OpenLog, neededBytes = 0): Effect.Effect<void> =>
  trimOrWarn(log, { neededBytes })

interface Trimming {
  /** The size of a file that is about to be written to the volume. */
  readonly neededBytes?: number
  readonly maxSurplusBytes?: number
  readonly maxReused?: number
}

const trimOrWarn = (log: OpenLog, trimming: Trimming) =>
  Effect.catch(log.names.withPermit(trim(log, trimming)), (error) =>
    Effect.logWarning("A segment that is no longer needed could not be removed", error)
  )

/**
 * Gives up the oldest segments: as many as the volume needs, and about `maxSurplusBytes` of unwanted ones. Up
 * to `maxReused` of the files are kept for reuse.
 */
const trim = Effect.fnUntraced(function* (log: OpenLog, trimming: Trimming) {
  const { maxReused = 0, maxSurplusBytes = 0, neededBytes = 0 } = trimming
  const { directory, retained, slices } = log
  if (retained.length === 0) return void log.hasRetained.closeUnsafe()
  log.hasRetained.openUnsafe()
  const { freeBytes, freeingBytes = 0, volumeBytes } = yield* directory.space
  const partBytes = (volumeBytes || assumedVolumeBytes) * partOfVolume
  const { bytes, maxBytes = partBytes } = log.retention()
  // The copy for a peer may itself take most of the free space, and is useless without the entries after it.
  const spareBytes = bytes === Infinity ? partBytes / 4 : partBytes
  const lackingBytes = neededBytes + Math.max(spareBytes, 2 * diskReserveBytes) - freeBytes - freeingBytes
  const totalBytes = totalBytesOf(retained)
  const reusable: Array<number> = []
  for (let freedBytes = 0; retained.length > 0;) {
    const oldest = retained[0]!
    const { fileBytes, number } = oldest
    const leftBytes = totalBytes - freedBytes
    const isUseless = number < (slices[0]?.number ?? Infinity)
    const isSurplus = isUseless || leftBytes > maxBytes || leftBytes - fileBytes >= bytes
    if (freedBytes >= lackingBytes && (!isSurplus || freedBytes >= maxSurplusBytes)) break
    retained.shift()
    Slices.dropUpTo(slices, number)
    freedBytes += fileBytes
    const isReused = reusable.length < maxReused && fileBytes === SegmentFiles.fileBytesFor(log.segmentBytes)
    if (yield* giveUp(log, oldest, isReused)) reusable.push(number)
  }
  if (reusable.length === 0) return
  // A reused file must never be found under its old name.
  yield* directory.sync
  log.retired = [...log.retired, ...reusable]
})

/** Retires or deletes a segment, and returns whether its file can be reused. Someone may have deleted it. */
const giveUp = ({ directory }: OpenLog, segment: SegmentHeader.RetainedSegment, isReused: boolean) => {
  const name = SegmentHeader.retainedNameOf(segment)
  const change = isReused
    ? directory.rename(name, SegmentHeader.retiredNameOf(segment.number))
    : directory.remove(name)
  return Effect.catch(Effect.as(change, isReused), (error) =>
    Effect.flatMap(directory.list, (names) =>
      names.includes(name) ? Effect.fail(error) : Effect.succeed(false)
    )
  )
}

export const toEntries = (log: OpenLog): StoredEntries => ({
  retain: (wanted) => void (log.retention = wanted),
  retainedBytes: () => totalBytesOf(log.retained),
  makeRoom: (bytes) => makeRoom(log, bytes),
  bytesFrom: (from) => Slices.bytesFrom(log.slices, from),
  read: (from) => log.names.withPermit(Effect.suspend(() => read(log, from)))
})

const read = (log: OpenLog, from: LogIndex.LogIndex) => {
  const { directory, retained, slices } = log
  const found = Slices.find(slices, from)
  if (found === undefined) return Effect.succeed([])
  const { number } = found
  const kept = retained.find((segment) => segment.number === number)
  const name = kept === undefined ? SegmentHeader.nameOf(number) : SegmentHeader.retainedNameOf(kept)
  const location = join(directory.path, name)
  return useFile(directory, name, (file) => readFrom(log, { file, location }, found, from)).pipe(
    Effect.tapError(() => Effect.sync(() => Slices.dropUpTo(slices, number)))
  )
}

const readFrom = Effect.fnUntraced(function* (
  { directory, owner, slices }: OpenLog,
  { file, location }: Omit<Slices.OpenSegment, "header">,
  found: Slices.Slice,
  from: LogIndex.LogIndex
) {
  const header =
    found.header ?? (yield* SegmentReader.readOwnHeader(directory, file, owner, found.number, location))
  const segment = { file, location, header }
  if (found.header === undefined) {
    const scanned = yield* Slices.scan(segment, found)
    if (slices.includes(found)) slices.splice(slices.indexOf(found), 1, ...scanned)
  }
  // A write may have changed the slices meanwhile.
  const slice = Slices.find(slices, from)
  return slice?.number === found.number ? LogEntry.dropBefore(yield* Slices.read(segment, slice), from) : []
})
