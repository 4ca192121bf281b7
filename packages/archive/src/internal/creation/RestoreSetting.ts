/**
 * The setting `restore`.
 */
import * as Fs from "node:fs/promises"
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { messageOf } from "@effect-raft/core/RaftError"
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

/** Returns the current value of the setting, which is `undefined` while its file is empty. */
export type Read = Effect.Effect<RestoreSetting | undefined, InvalidOptions>

/**
 * A value in a file can be given to nodes that run. Kubernetes needs that, because it restarts no further pod of a StatefulSet while
 * one is not ready, and nodes that wait for a restore never are.
 */
export const open = (text: string): Effect.Effect<Read, InvalidOptions> =>
  text.startsWith("file:")
    ? Effect.succeed(readFile(text.slice("file:".length)))
    : Effect.map(parse(text), Effect.succeed)

const readFile = (path: string): Read =>
  Effect.tryPromise({
    try: () => Fs.readFile(path, "utf8"),
    catch: (error) => new InvalidOptions({ option: "restore", detail: messageOf(error) })
  }).pipe(Effect.flatMap((text) => (text.trim() === "" ? Effect.undefined : parse(text.trim()))))
