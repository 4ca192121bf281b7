/**
 * Keeps files of the write-ahead log that the node no longer needs, so that a peer that lags can get entries
 * instead of a snapshot (docs/decisions/catching-up.md). It also reads entries for such a peer, both from
 * these files and from the log itself.
 *
 * When a snapshot covers a segment (one file of the log), the segment is _retained_: it gets a name that says
 * which entries it has, so that a starting node need not open it. The node itself never depends on such a
 * file, and anyone may delete it. If it cannot be read, the peer gets a snapshot.
 *
 * The oldest retained segments are given up when the volume runs low on space, or when they are _surplus_,
 * which means that the node doesn't want them any more. A few of their files are _retired_, which keeps them
 * for reuse as new segments. The others are deleted.
 *
 * `log.slices` is the index of the entries that can be read (`Slices`). An entry that is not in it is never
 * sent.
 */
import { join } from "node:path"
import type { Retention, StoredEntries } from "@effect-raft/core/RaftStorage"
import { diskReserveBytes, LogEntry, type LogIndex } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { type LogDirectory, useFile } from "../fs/LogFileSystem.ts"
import type { OpenLog } from "./OpenLog.ts"
import * as SegmentFiles from "./SegmentFiles.ts"
import * as SegmentHeader from "./SegmentHeader.ts"
import * as SegmentReader from "./SegmentReader.ts"
import * as Slices from "./Slices.ts"

/**
 * The largest number of files that are kept for reuse. With the default settings, a snapshot frees about this
 * many segments.
 */
export const maxRetired = 4

/**
 * This share of the volume is both the default cap on retained files, and the space that they leave free. The
 * rest is for a SQL machine: its quota is a quarter of the volume, and copies of its database may take two
 * more quarters.
 */
const volumeShare = 1 / 8

/** The size that is assumed for a volume whose file system reports none. */
const assumedVolumeBytes = 64 * 1024 ** 3

/**
 * Other groups and programs may fill the volume while this log is idle, so a timer checks the free space this
 * often.
 */
const spaceCheckMillis = 500

/** How much surplus one of those checks deletes. Freeing gigabytes at once would stall the log's fsyncs. */
const maxSurplusBytesPerCheck = 64 * 1024 * 1024

const totalBytesOf = (segments: ReadonlyArray<{ readonly fileBytes: number }>): number =>
  segments.reduce((sum, { fileBytes }) => sum + fileBytes, 0)

/** Finds the retained segments when the log is opened, and watches the free space until it is closed. */
export const open = Effect.fnUntraced(function* (log: OpenLog) {
  const { closed, directory, extent, retained, retired, segment, slices } = log
  // Go from the newest to the oldest, because each segment must connect to the ones after it.
  const newestFirst = SegmentHeader.retainedIn(yield* directory.list).toReversed()
  for (const candidate of newestFirst) {
    const { firstIndex, lastIndex, number } = candidate
    // A crash during a rename can leave a file with two names, of which the retained one is dropped. And a
    // segment that is not older than the log's own cannot have been retained from this log.
    const oldestKnown = retained[0] ?? closed[0] ?? segment
    if (number >= oldestKnown.number || retired.includes(number)) {
      yield* directory.remove(SegmentHeader.retainedNameOf(candidate))
      continue
    }
    retained.unshift(candidate)

    // A peer can use the entries only if no gap follows them.
    const hasEntries = firstIndex <= lastIndex
    const firstReadableIndex = slices[0]?.firstIndex ?? extent.lastIndex + 1
    if (hasEntries && lastIndex + 1 === firstReadableIndex) slices.unshift(Slices.placeholderFor(candidate))
  }

  // Until the node says how much it wants, retain as much as there is now.
  const bytes = totalBytesOf(retained)
  log.retention = () => ({ bytes, maxBytes: Infinity })
  yield* makeRoom(log)
  const check = log.hasRetained.whenOpen(
    Effect.delay(trimOrWarn(log, { maxSurplusBytes: maxSurplusBytesPerCheck }), spaceCheckMillis)
  )
  yield* Effect.forkIn(Effect.forever(check), log.scope)
})

/**
 * Takes segments out of the log and retains them. `covered` must be the first segments of `log.closed`, and a
 * snapshot must cover them. In exchange, about as many bytes of surplus segments are given up, if there are
 * any.
 */
export const add = (log: OpenLog, covered: ReadonlyArray<SegmentFiles.ClosedSegment>) =>
  log.namesLock.withPermit(
    Effect.gen(function* () {
      for (const { fileBytes, number } of covered) {
        const ownSlices = log.slices.filter((slice) => slice.segmentNumber === number)
        // A segment without valid entries gets the empty range from 1 to 0.
        const retainedSegment = {
          number,
          fileBytes,
          firstIndex: ownSlices[0]?.firstIndex ?? 1,
          lastIndex: ownSlices.at(-1)?.lastIndex ?? 0
        }
        yield* log.directory.rename(
          SegmentHeader.nameOf(number),
          SegmentHeader.retainedNameOf(retainedSegment)
        )
        log.closed = log.closed.slice(1)
        log.retained.push(retainedSegment)
      }
      yield* trim(log, { maxSurplusBytes: totalBytesOf(covered), maxReused: maxRetired - log.retired.length })
    })
  )

/**
 * Deletes retained segments if the volume is running low, or would be once `neededBytes` more are written. A
 * failure is only logged.
 */
export const makeRoom = (log: OpenLog, neededBytes = 0): Effect.Effect<void> =>
  trimOrWarn(log, { neededBytes })

interface TrimOptions {
  /** The size of a file that is about to be written to the volume. */
  readonly neededBytes?: number
  /** Surplus segments are given up until this much has been freed. By default, they stay. */
  readonly maxSurplusBytes?: number
  /** How many of the files may be retired instead of deleted. By default, none. */
  readonly maxReused?: number
}

const trimOrWarn = (log: OpenLog, options: TrimOptions) =>
  Effect.catch(log.namesLock.withPermit(trim(log, options)), (error) =>
    Effect.logWarning("A segment that is no longer needed could not be removed", error)
  )

/**
 * Gives up the oldest retained segments: as many as it takes to leave enough of the volume free, and surplus
 * ones up to about `maxSurplusBytes`. The caller must hold `namesLock`.
 */
const trim = Effect.fnUntraced(function* (log: OpenLog, options: TrimOptions) {
  const { maxReused = 0, maxSurplusBytes = 0, neededBytes = 0 } = options
  const { directory, retained, slices } = log
  if (retained.length === 0) {
    log.hasRetained.closeUnsafe()
    return
  }
  log.hasRetained.openUnsafe()

  const space = yield* directory.space
  const { lackingBytes, maxBytes, wantedBytes } = limitsOf(space, log.retention(), neededBytes)
  const totalBytes = totalBytesOf(retained)
  const newlyRetired: Array<number> = []
  let freedBytes = 0
  while (retained.length > 0) {
    const oldest = retained[0]!
    const { fileBytes, number } = oldest
    const remainingBytes = totalBytes - freedBytes
    // Nothing is ever read from a segment before the first slice, for example one before a gap.
    const isUseless = slices[0] === undefined || number < slices[0].segmentNumber
    // The cap is rounded down to whole files, and the wanted amount is rounded up.
    const isSurplus = isUseless || remainingBytes > maxBytes || remainingBytes - fileBytes >= wantedBytes
    const hasEnoughSpace = freedBytes >= lackingBytes
    const isDoneWithSurplus = !isSurplus || freedBytes >= maxSurplusBytes
    if (hasEnoughSpace && isDoneWithSurplus) break

    retained.shift()
    Slices.dropUpTo(slices, number)
    freedBytes += fileBytes
    const shouldRetire =
      newlyRetired.length < maxReused && fileBytes === SegmentFiles.fileBytesFor(log.segmentBytes)
    const isRetired = yield* retireOrDelete(log, oldest, shouldRetire)
    if (isRetired) newlyRetired.push(number)
  }

  if (newlyRetired.length === 0) return
  // The renames must be durable before the files are offered for reuse. Otherwise a power failure could bring
  // back an old name for a file that already contains a new segment.
  yield* directory.sync
  log.retired = [...log.retired, ...newlyRetired]
})

interface Limits {
  /** How much must be freed to leave enough of the volume free. It is not positive if there is enough. */
  readonly lackingBytes: number
  /** How much the node wants to retain. */
  readonly wantedBytes: number
  /** The cap on retained files, which applies even if the node wants more. */
  readonly maxBytes: number
}

/** Works out how much may stay retained, if a file of `neededBytes` is about to be written. */
const limitsOf = (
  { freeBytes, freeingBytes = 0, volumeBytes }: Effect.Success<LogDirectory["space"]>,
  retention: Retention,
  neededBytes: number
): Limits => {
  const shareBytes = (volumeBytes || assumedVolumeBytes) * volumeShare
  const { bytes: wantedBytes, maxBytes = shareBytes } = retention
  // The node wants everything while a peer is catching up, and less space is then left free. The copy of the
  // state for that peer may itself take most of the free space, and is useless without the entries after it.
  const spareBytes = wantedBytes === Infinity ? shareBytes / 4 : shareBytes
  const minFreeBytes = Math.max(spareBytes, 2 * diskReserveBytes)
  const lackingBytes = neededBytes + minFreeBytes - freeBytes - freeingBytes
  return { lackingBytes, wantedBytes, maxBytes }
}

/**
 * Retires or deletes a retained segment, and returns whether there is now a file to reuse. It is no error if
 * someone has already deleted the file.
 */
const retireOrDelete = (
  { directory }: OpenLog,
  segment: SegmentHeader.RetainedSegment,
  shouldRetire: boolean
) => {
  const name = SegmentHeader.retainedNameOf(segment)
  const change = shouldRetire
    ? directory.rename(name, SegmentHeader.retiredNameOf(segment.number))
    : directory.remove(name)
  return Effect.catch(Effect.as(change, shouldRetire), (error) =>
    Effect.flatMap(directory.list, (names) =>
      names.includes(name) ? Effect.fail(error) : Effect.succeed(false)
    )
  )
}

/** The `StoredEntries` of the store, through which the node reads old entries and says how many to retain. */
export const toEntries = (log: OpenLog): StoredEntries => ({
  retain: (wanted) => {
    log.retention = wanted
  },
  retainedBytes: () => totalBytesOf(log.retained),
  makeRoom: (bytes) => makeRoom(log, bytes),
  bytesFrom: (from) => Slices.bytesFrom(log.slices, from),
  read: (from) => log.namesLock.withPermit(Effect.suspend(() => read(log, from)))
})

/**
 * Reads the entries from index `from` to the end of their slice. The caller must hold `namesLock`.
 *
 * If the read fails, this segment and all earlier ones are dropped from the index. The node then sees that it
 * lacks those entries, and doesn't try to read them again.
 */
const read = (log: OpenLog, from: LogIndex.LogIndex) => {
  const { directory, retained, slices } = log
  const found = Slices.find(slices, from)
  if (found === undefined) return Effect.succeed([])
  const number = found.segmentNumber
  const retainedSegment = retained.find((segment) => segment.number === number)
  const name =
    retainedSegment === undefined
      ? SegmentHeader.nameOf(number)
      : SegmentHeader.retainedNameOf(retainedSegment)
  const location = join(directory.path, name)
  return useFile(directory, name, (file) => readFromFile(log, { file, location }, found, from)).pipe(
    Effect.tapError(() => Effect.sync(() => Slices.dropUpTo(slices, number)))
  )
}

/**
 * The part of `read` that needs the open file. `found` is the slice that contained `from` when the read
 * began.
 */
const readFromFile = Effect.fnUntraced(function* (
  { directory, owner, slices }: OpenLog,
  { file, location }: Omit<Slices.OpenSegment, "header">,
  found: Slices.Slice,
  from: LogIndex.LogIndex
) {
  const header =
    found.header ??
    (yield* SegmentReader.readOwnHeader(directory, file, owner, found.segmentNumber, location))
  const segment = { file, location, header }
  if (found.header === undefined) {
    // This is the first read of a segment that `open` knew only by its name. Replace its placeholder with
    // real slices.
    const scanned = yield* Slices.scan(segment, found)
    if (slices.includes(found)) slices.splice(slices.indexOf(found), 1, ...scanned)
  }
  // Look the entry up again, because the scan or a concurrent write may have changed the slices.
  const slice = Slices.find(slices, from)
  if (slice?.segmentNumber !== found.segmentNumber) return []
  const blocks = yield* Slices.read(segment, slice)
  return LogEntry.dropBefore(blocks, from)
})
