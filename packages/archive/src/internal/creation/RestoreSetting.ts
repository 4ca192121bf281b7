/**
 * Parses the setting `restore`, which tells empty nodes what to restore from the archive. It names a history,
 * which is everything that one cluster has archived, and optionally a point in it: `HISTORY`, `HISTORY@INDEX`
 * or `HISTORY@TIME`.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as Effect from "effect/Effect"
import { formatTime } from "../reading/ArchiveError.ts"
import type { ReadOptions } from "../reading/Reader.ts"

export interface RestoreSetting {
  /**
   * A name as `effect-raft archive list` prints it. It may be that of one branch of a fork, such as `NAME~1`.
   */
  readonly history: string
  readonly at: ReadOptions["at"]
}

/** A history's name ends with the cluster id (see `Keys.toHistory`). The number of a branch may follow. */
const historyPattern = /[\w-][\w.-]*_[\da-f]{32}(?:~\d+)?/
const indexPattern = /\d{1,15}/
/** A time in ISO 8601. The seconds and their fraction are optional, but the time zone is not. */
const timePattern = /\d{4}-\d\d-\d\dT\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)/
const settingPattern = new RegExp(
  `^(${historyPattern.source})(?:@(${indexPattern.source})|@(${timePattern.source}))?$`
)

export const parse = (text: string): Effect.Effect<RestoreSetting, InvalidOptions> => {
  const [, history, index, time] = settingPattern.exec(text) ?? []
  if (history === undefined) return failAsInvalid(text)
  if (index !== undefined) return Effect.succeed({ history, at: { index: Number(index) } })
  if (time === undefined) return Effect.succeed({ history, at: "latest" })
  const millis = Date.parse(time)
  if (Number.isNaN(millis) || !hasRealDay(time)) return failAsInvalid(text)
  return Effect.succeed({ history, at: { millis } })
}

/**
 * Whether the day of `time` exists. `Date.parse` accepts February 30 as a day in March, so we check that the
 * day is still the same after it has been parsed and formatted.
 */
const hasRealDay = (time: string): boolean => {
  const day = time.slice(0, time.indexOf("T"))
  return formatTime(Date.parse(day)).startsWith(day)
}

const failAsInvalid = (text: string): Effect.Effect<never, InvalidOptions> => {
  const detail =
    `invalid value "${text}": expected HISTORY, HISTORY@INDEX or HISTORY@TIME, with the full name of a history from ` +
    "`effect-raft archive list`, and a time with its zone, such as 2026-03-01T14:30:00Z"
  return Effect.fail(new InvalidOptions({ option: "restore", detail }))
}
