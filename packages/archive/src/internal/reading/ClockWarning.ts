/**
 * A time selects entries by their timestamps, but a user remembers what the clock said. The two differ for a
 * while after a clock was wrong, because the log's time never goes back, and catches up only slowly.
 */
import * as Duration from "effect/Duration"
import { findEnd, type History, type SegmentObject } from "../Catalog.ts"
import { formatTime } from "./ArchiveError.ts"

/** The earliest time of the clock that the offset of the segment at `at` casts doubt on. */
const findStartMillis = ({ backups, segments }: History, at: number): number => {
  const { aheadMillis, firstMillis } = segments[at]!
  if (aheadMillis < 0) return firstMillis
  if ((segments[at - 1]?.aheadMillis ?? 0) > 0) return firstMillis - aheadMillis
  // An offset shows only once the clock is corrected. It began earlier, when the log's time jumped ahead by
  // at least as much.
  for (let after = at; after >= 0; after--) {
    const before = segments[after - 1] ?? backups[0]
    if (before !== undefined && segments[after]!.lastMillis - before.lastMillis >= aheadMillis)
      return before.lastMillis
  }
  return -Infinity
}

const toClockMillis = ({ aheadMillis, lastMillis }: SegmentObject): number => lastMillis - aheadMillis

/** Returns `undefined` if the log's time and the clock select the same entries for `millis`. */
export const find = (history: History, millis: number): string | undefined => {
  const skewed = history.segments.find(
    (segment, at) =>
      segment.aheadMillis !== 0 &&
      millis <= Math.max(segment.lastMillis, toClockMillis(segment)) &&
      millis >= findStartMillis(history, at)
  )
  if (skewed === undefined) return undefined
  const offset = Duration.format(Duration.seconds(Math.round(Math.abs(skewed.aheadMillis) / 1000)))
  const [direction, state] = skewed.aheadMillis > 0 ? ["ahead of", "an older"] : ["behind", "a newer"]
  const near = history.segments.findLast((each) => each.aheadMillis !== 0 && toClockMillis(each) <= millis)
  // The entry may be far beyond the segments that were listed.
  const isListed = near !== undefined && (near !== history.segments.at(-1) || near === findEnd(history))
  const place = isListed ? `index ${near.lastIndex}` : formatTime(millis + (near ?? skewed).aheadMillis)
  return (
    `The log's time was ${offset} ${direction} the clock, so ${formatTime(millis)} may select ${state} state than you expect. ` +
    `Look for the entry in the log around ${place}, and give its index instead of a time`
  )
}
