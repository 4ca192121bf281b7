/**
 * Finds objects of one history that come from different logs.
 *
 * A cluster that starts on copied or rolled-back disks keeps its id, and so its history, but gives the same
 * indexes to other entries. Joining the two logs would produce a state that never existed. Overlapping
 * segments alone are no fork: a change of leader or a repeated upload leaves them too, with the same
 * entries.
 */
import * as Effect from "effect/Effect"
import type { BackupObject, History, SegmentObject } from "./Catalog.ts"
import * as Keys from "./Keys.ts"
import { ArchiveError, type BadObject } from "./reading/ArchiveError.ts"
import * as Segment from "./Segment.ts"
import type { ObjectStoreError } from "./stores/ObjectStoreError.ts"

type ArchivedObject = BackupObject | SegmentObject
/** Two objects that contradict each other. */
type Fork = readonly [ArchivedObject, ArchivedObject]
export type ReadSegment = (
  object: SegmentObject
) => Effect.Effect<Segment.Segment, BadObject | ObjectStoreError>

const maxBranches = 16

const areDifferent = (a: string, b: string): boolean =>
  a !== b && a !== Keys.unknownHash && b !== Keys.unknownHash

/** Whether no log can have both entries. Timestamps never decrease along a log. */
export const contradicts = (a: Keys.BackupName, b: Keys.BackupName): boolean =>
  a.lastIndex === b.lastIndex
    ? a.lastMillis !== b.lastMillis || areDifferent(a.lastHash, b.lastHash)
    : (a.lastIndex - b.lastIndex) * (a.lastMillis - b.lastMillis) < 0

/** Whether a segment that has the entry `end`, or begins just after it, is of the same log. */
export const continues = (segment: Segment.Segment, end: Keys.BackupName): boolean =>
  end.lastIndex < segment.blocks[0]!.firstIndex
    ? !areDifferent(segment.previousHash, end.lastHash)
    : !contradicts(Segment.describeEntry(segment.blocks, end.lastIndex), end)

/** No export uses a damaged segment, and each checks the links between those that it does use. */
const skipBad = ({ detail, key }: BadObject) =>
  Effect.as(Effect.logWarning(`${key} could not be checked for a fork: ${detail}`), false)

/** Reads only the segments that overlap, which are few. */
const findInOverlaps = Effect.fnUntraced(function* ({ segments }: History, read: ReadSegment) {
  let furthest: SegmentObject | undefined
  for (const segment of segments) {
    if (furthest !== undefined && segment.firstIndex <= furthest.lastIndex) {
      const lastShared = Math.min(furthest.lastIndex, segment.lastIndex)
      const readShared = (object: SegmentObject) =>
        Effect.map(read(object), ({ blocks }) => Segment.hashEntries(blocks, segment.firstIndex, lastShared))
      const differs = Effect.zipWith(readShared(furthest), readShared(segment), areDifferent)
      if (yield* Effect.catchTag(differs, "BadObject", skipBad)) return [furthest, segment] as Fork
    }
    if (segment.lastIndex > (furthest?.lastIndex ?? 0)) furthest = segment
  }
  return undefined
})

const findInNames = ({ backups, segments }: History): Fork | undefined => {
  const objects = [...backups, ...segments].sort((a, b) => a.lastIndex - b.lastIndex)
  const later = objects.find((object, at) => at > 0 && contradicts(objects[at - 1]!, object))
  if (later !== undefined) return [objects.find((object) => contradicts(object, later))!, later]
  const byLastIndex = new Map(objects.map((object) => [object.lastIndex, object]))
  for (const segment of segments) {
    const previous = byLastIndex.get(segment.firstIndex - 1)
    if (previous !== undefined && areDifferent(previous.lastHash, segment.previousHash))
      return [previous, segment]
  }
  return undefined
}

export const find = (
  history: History,
  read: ReadSegment
): Effect.Effect<Fork | undefined, ObjectStoreError> =>
  Effect.map(findInOverlaps(history, read), (fork) => fork ?? findInNames(history))

const firstIndexOf = (object: ArchivedObject): number =>
  "firstIndex" in object ? object.firstIndex : object.lastIndex

/**
 * The history without `other`, the segments that are chained to it, and the later backups that no remaining
 * segment confirms.
 */
const selectBranch = Effect.fnUntraced(function* (history: History, [own, other]: Fork, read: ReadSegment) {
  const otherHashes = new Set([other.lastHash])
  const segments: Array<SegmentObject> = []
  for (const segment of history.segments) {
    const isChained = segment.previousHash !== Keys.unknownHash && otherHashes.has(segment.previousHash)
    if (segment === other || isChained) otherHashes.add(segment.lastHash)
    else segments.push(segment)
  }
  const forkIndex = Math.min(firstIndexOf(own), firstIndexOf(other))
  const backups = yield* Effect.filter(history.backups, (backup) => {
    const { lastIndex } = backup
    if (backup === own || lastIndex < forkIndex) return Effect.succeed(true)
    const object = segments.find((each) => each.firstIndex <= lastIndex + 1 && lastIndex <= each.lastIndex)
    if (backup === other || object === undefined) return Effect.succeed(false)
    return read(object).pipe(
      Effect.map((segment) => continues(segment, backup)),
      Effect.catchTag("BadObject", skipBad)
    )
  })
  return { name: history.name, backups, segments }
})

/** A history for each log: the history itself, or after a fork its branches `NAME~1`, `NAME~2` and so on. */
export const split = Effect.fnUntraced(function* (history: History, read: ReadSegment) {
  const branches = [history]
  for (let at = 0; at < branches.length;) {
    const branch = branches[at]!
    const fork = yield* find(branch, read)
    if (fork === undefined) at += 1
    else if (branches.length === maxBranches) return yield* toError(fork)
    else {
      const [a, b] = fork
      branches.splice(
        at,
        1,
        yield* selectBranch(branch, [a, b], read),
        yield* selectBranch(branch, [b, a], read)
      )
    }
  }
  if (branches.length === 1) return branches
  yield* Effect.logWarning(
    `The history ${history.name} has a fork: a cluster with copied or rolled-back disks has written to it too. ` +
      "Each branch counts as a history. Look at their logs to see which one is yours"
  )
  return branches.map((branch, at): History => ({ ...branch, name: `${history.name}~${at + 1}` }))
})

export const toError = ([a, b]: Fork): ArchiveError =>
  new ArchiveError({
    reason: "Fork",
    detail:
      `The archive has a fork: ${a.key} and ${b.key} are from different logs, because a cluster with copied or ` +
      "rolled-back disks has written to it too. Move that cluster's objects out of the archive"
  })
