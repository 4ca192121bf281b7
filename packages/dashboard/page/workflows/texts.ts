/** Numbers, times and JSON as the pages of workflows show them. */
import { formatCount, inMillis, inShortTime } from "../sentences.ts"

/** Clocks differ, so a duration can be negative. */
export const inDuration = (millis: number): string =>
  millis < 60_000 ? inMillis(Math.max(0, Math.round(millis))) : inShortTime(millis)

export const inBytes = (bytes: number): string => {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return `${formatCount(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB"][power]!}`
}

/** In the time zone of the browser. */
export const inDate = (atMillis: number): string =>
  new Date(atMillis).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" })

export const capitalized = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1)

const isShallow = (json: string): boolean => {
  let depth = 0
  const brackets = json.replaceAll(/"(?:[^"\\]|\\.)*"|[^[\]{}]/g, "")
  return Array.from(brackets).every((bracket) => (depth += "[{".includes(bracket) ? 1 : -1) <= 16)
}

/**
 * Indents JSON, unless the server has cut it, or it is nested so deeply that the spaces would fill the
 * memory.
 */
export const indented = (json: string): string =>
  json.endsWith("…") || !isShallow(json) ? json : JSON.stringify(JSON.parse(json), undefined, 2)

/** `default:1`, `default:2`, `default:3` and `default:7` are `default: 1–3, 7`. */
export const inRanges = (shards: ReadonlyArray<string>): ReadonlyArray<string> =>
  Array.from(
    Map.groupBy(shards, (shard) => shard.slice(0, shard.lastIndexOf(":"))),
    ([group, members]) => {
      const numbers = members.map((shard) => Number(shard.slice(group.length + 1))).toSorted((a, b) => a - b)
      const firsts = numbers.filter((number, at) => numbers[at - 1] !== number - 1)
      const lasts = numbers.filter((number, at) => numbers[at + 1] !== number + 1)
      const ranges = firsts.map((first, at) => (first === lasts[at] ? `${first}` : `${first}–${lasts[at]!}`))
      return `${group}: ${ranges.join(", ")}`
    }
  )
