/** The lines of `meta.log`. A handler only collects them, and the leader writes them when it replies. */
import * as Effect from "effect/Effect"
import type * as LogLevel from "effect/LogLevel"
import * as Record from "effect/Record"
import { shorten } from "../../util/BoundedLog.ts"

export interface Options {
  /** Default: "Info". */
  readonly level?: LogLevel.Severity | undefined
  /** Objects are not allowed, because a later command could change them before the line is written. */
  readonly annotations?:
    | Readonly<Record<string, string | number | bigint | boolean | null | undefined>>
    | undefined
}

export interface Line extends Options {
  readonly message: unknown
}

const maxLines = 100

const levels: ReadonlyArray<LogLevel.Severity> = ["Trace", "Debug", "Info", "Warn", "Error", "Fatal"]

export const add = (lines: Array<Line>, message: string, options: Options | undefined): void => {
  if (lines.length < maxLines)
    lines.push({ message, level: options?.level, annotations: { ...options?.annotations } })
}

/** Callers choose the texts in a payload, and must not be able to fill the log or to forge a line. */
const clean = (value: unknown): unknown => (typeof value === "string" ? shorten(value) : value)

/**
 * Writes the lines of one command. A logger that throws on the application's values must not stop the node.
 */
export const write = (lines: ReadonlyArray<Line>, ofCommand: Record<string, unknown>): Effect.Effect<void> =>
  Effect.forEach(
    lines,
    ({ annotations = {}, level, message }) =>
      Effect.logWithLevel(levels.find((known) => known === level) ?? "Info")(clean(message)).pipe(
        Effect.annotateLogs({ ...Record.map(annotations, clean), ...ofCommand }),
        Effect.catchCause((cause) =>
          Effect.annotateLogs(Effect.logError("The logger threw on a line of meta.log", cause), ofCommand)
        ),
        // If the logger throws again, there is nowhere left to report it.
        Effect.ignoreCause
      ),
    { discard: true }
  )
