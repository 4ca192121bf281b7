/**
 * What a listing of an archive says: its histories, the ranges that can be restored, and the objects that a
 * restore needs. Timestamps never decrease along a log, so the order by index is also that by time.
 */
import * as Keys from "./Keys.ts"

export interface Listed {
  readonly key: string
  readonly sizeBytes: number
}

export interface BackupObject extends Listed, Keys.BackupName {}
export interface SegmentObject extends Listed, Keys.SegmentName {}

/** The objects of one cluster, in the order of their keys. Segments may overlap. */
export interface History {
  readonly name: string
  readonly backups: ReadonlyArray<BackupObject>
  readonly segments: ReadonlyArray<SegmentObject>
}

/** A history with its markers and all its backups, but perhaps only some of its segments. */
export interface Outline extends History {
  readonly isSpent: boolean
  readonly isForked: boolean
}

/** The state after each of these entries can be restored. Between two ranges is a gap. */
export type Range = Pick<Keys.SegmentName, "firstIndex" | "firstMillis" | "lastIndex" | "lastMillis">

/** The state after the entry at an index, or after the last entry that is not later than a time. */
export type Target = { readonly index: number } | { readonly millis: number }

export const toHistories = (objects: ReadonlyArray<Listed>): ReadonlyArray<History> => {
  const histories = new Map<string, { backups: Array<BackupObject>; segments: Array<SegmentObject> }>()
  for (const { key, sizeBytes } of objects.toSorted((a, b) => (a.key < b.key ? -1 : 1))) {
    const parsed = Keys.parse(key)
    if (parsed === undefined) continue
    const history = histories.get(parsed.history) ?? { backups: [], segments: [] }
    histories.set(parsed.history, history)
    if ("firstIndex" in parsed.name) history.segments.push({ key, sizeBytes, ...parsed.name })
    else history.backups.push({ key, sizeBytes, ...parsed.name })
  }
  return Array.from(histories, ([name, history]) => ({ name, ...history }))
}

export const toOutlines = (objects: ReadonlyArray<Listed>): ReadonlyArray<Outline> => {
  const keys = new Set(objects.map(({ key }) => key))
  return toHistories(objects).map((history) => ({
    ...history,
    isSpent: keys.has(Keys.toContinuedKey(history.name)),
    isForked: keys.has(Keys.toForkKey(history.name))
  }))
}

/** The segments that continue the log after `index`, up to the first gap. */
export const findChain = ({ segments }: History, index: number): ReadonlyArray<SegmentObject> => {
  const chain: Array<SegmentObject> = []
  for (const segment of segments) {
    const reached = chain.at(-1)?.lastIndex ?? index
    if (segment.firstIndex > reached + 1) break
    if (segment.lastIndex > reached) chain.push(segment)
  }
  return chain
}

/** Oldest first. */
export const findRanges = (history: History): ReadonlyArray<Range> => {
  const ranges: Array<Range> = []
  for (const backup of history.backups) {
    if (backup.lastIndex <= (ranges.at(-1)?.lastIndex ?? -1)) continue
    const { lastIndex, lastMillis } = findChain(history, backup.lastIndex).at(-1) ?? backup
    ranges.push({ firstIndex: backup.lastIndex, firstMillis: backup.lastMillis, lastIndex, lastMillis })
  }
  return ranges
}

/** The last archived entry, which a gap may keep from being restored. */
export const findEnd = ({ backups, segments }: History): Keys.BackupName =>
  [...backups, ...segments].reduce((last, each) => (each.lastIndex > last.lastIndex ? each : last))

/** Sorts the history with the newest entry last. */
export const byEnd = (a: History, b: History): number => findEnd(a).lastMillis - findEnd(b).lastMillis

/** The index at which a history ends, on any of its branches, or 0. */
export const findLastIndex = (histories: ReadonlyArray<History>, history: string): number =>
  Math.max(
    0,
    ...histories
      .filter(({ name }) => Keys.withoutBranch(name) === Keys.withoutBranch(history))
      .map((branch) => findEnd(branch).lastIndex)
  )

/** Negative if an entry is before the target, and positive if it is after it. */
export const compare = (index: number, millis: number, target: Target): number =>
  "index" in target ? index - target.index : Math.floor(millis) - target.millis

export interface Plan {
  readonly backup: BackupObject
  /** They may begin before the backup, overlap, and end after the target. */
  readonly segments: ReadonlyArray<SegmentObject>
}

/** Returns `undefined` if the target is in no range. */
export const findPlan = (history: History, target: Target): Plan | undefined => {
  const backup = history.backups.findLast((each) => compare(each.lastIndex, each.lastMillis, target) <= 0)
  if (backup === undefined) return undefined
  const chain = findChain(history, backup.lastIndex)
  const end = chain.at(-1) ?? backup
  if (compare(end.lastIndex, end.lastMillis, target) < 0) return undefined
  return { backup, segments: chain.filter((each) => compare(each.firstIndex, each.firstMillis, target) <= 0) }
}
