/** Formats durations, sizes, dates, JSON and lists of shards for the dashboard's views of workflows. */
import { formatCount, inMillis, inShortTime } from "../format.ts"

/**
 * A duration, such as "120 ms", "1.5 s" or "3 min". A negative one is shown as "0 ms". That can happen when
 * its start and its end were taken from the clocks of different nodes.
 */
export const inDuration = (millis: number): string =>
  millis < 60_000 ? inMillis(Math.max(0, Math.round(millis))) : inShortTime(millis)

const byteUnits = ["B", "KiB", "MiB", "GiB"]

/** A size in the largest unit that fits, such as "1.5 KiB". */
export const inBytes = (bytes: number): string => {
  // Each unit is 2 ** 10 times the previous one.
  const unitIndex = Math.min(byteUnits.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return `${formatCount(bytes / 1024 ** unitIndex)} ${byteUnits[unitIndex]!}`
}

/** A date with its time of day, in the time zone of the browser. */
export const inDate = (atMillis: number): string =>
  new Date(atMillis).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" })

export const capitalized = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1)

/**
 * Indents JSON, but returns it unchanged in two cases:
 *
 * - The server has truncated it, which it marks with a final "…". Such a text cannot be parsed.
 * - It is nested very deeply. The indentation grows with the square of the depth, and could exhaust the
 *   memory.
 */
export const indented = (json: string): string =>
  json.endsWith("…") || isNestedTooDeeply(json) ? json : JSON.stringify(JSON.parse(json), undefined, 2)

const maxIndentedDepth = 16

/** Matches a whole JSON string, which may contain brackets, or any other character that is not a bracket. */
const stringOrNonBracket = /"(?:[^"\\]|\\.)*"|[^[\]{}]/g

const isNestedTooDeeply = (json: string): boolean => {
  const brackets = json.replaceAll(stringOrNonBracket, "")
  let depth = 0
  for (const bracket of brackets) {
    depth += "[{".includes(bracket) ? 1 : -1
    if (depth > maxIndentedDepth) return true
  }
  return false
}

/**
 * Summarizes shard ids, which have the form `group:number`, in one line for each group. For example,
 * `default:1`, `default:2`, `default:3` and `default:7` become `default: 1–3, 7`.
 */
export const inRanges = (shards: ReadonlyArray<string>): ReadonlyArray<string> => {
  // The name of a group may contain colons too.
  const shardsByGroup = Map.groupBy(shards, (shard) => shard.slice(0, shard.lastIndexOf(":")))
  return Array.from(shardsByGroup, ([group, groupShards]) => {
    const numbers = groupShards.map((shard) => Number(shard.slice(group.length + 1)))
    return `${group}: ${formatRanges(numbers)}`
  })
}

/** Sorts distinct integers, and writes each run of consecutive ones as a range: `1–3, 7`. */
const formatRanges = (numbers: ReadonlyArray<number>): string => {
  const sorted = numbers.toSorted((a, b) => a - b)
  // Each run has one start and one end, so the two arrays correspond by index.
  const starts = sorted.filter((number, index) => sorted[index - 1] !== number - 1)
  const ends = sorted.filter((number, index) => sorted[index + 1] !== number + 1)
  return starts.map((start, run) => (start === ends[run] ? `${start}` : `${start}–${ends[run]!}`)).join(", ")
}
