/**
 * The setting `restore`.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import * as Effect from "effect/Effect"
import { formatTime } from "../reading/ArchiveError.ts"
import type { ReadOptions } from "../reading/Reader.ts"

export interface RestoreSetting {
  /** A name from `archive list`, which may be that of a branch. */
  readonly history: string
  readonly at: ReadOptions["at"]
}

const pattern =
  /^([\w-][\w.-]*_[\da-f]{32}(?:~\d+)?)(?:@(\d{1,15})|@((\d{4}-\d\d-\d\d)T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)))?$/

export const parse = (text: string): Effect.Effect<RestoreSetting, InvalidOptions> => {
  const [, history, index, time, day] = pattern.exec(text) ?? []
  if (history !== undefined && time === undefined)
    return Effect.succeed({ history, at: index === undefined ? "latest" : { index: Number(index) } })
  const millis = Date.parse(time ?? "")
  // `Date.parse` takes February 30 for a day in March.
  if (history !== undefined && !Number.isNaN(millis) && formatTime(Date.parse(day!)).startsWith(day!))
    return Effect.succeed({ history, at: { millis } })
  const detail =
    `invalid value "${text}": expected HISTORY, HISTORY@INDEX or HISTORY@TIME, with the full name of a history from ` +
    "`effect-raft archive list`, and a time with its zone, such as 2026-03-01T14:30:00Z"
  return Effect.fail(new InvalidOptions({ option: "restore", detail }))
}
