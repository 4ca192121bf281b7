/**
 * The lines that a command's handler logs with `meta.log`.
 *
 * A handler may run on every node, and again in each replay of the log, but its lines should appear at most
 * once. So `meta.log` only collects them, with {@link add}. The leader passes them to {@link write} when it
 * replies to the command (see `host/ObservedCall.ts`).
 */
import * as Effect from "effect/Effect"
import type * as LogLevel from "effect/LogLevel"
import * as Record from "effect/Record"
import { shorten } from "../../util/BoundedLog.ts"

/** The second argument of `meta.log`. */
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

/** The most lines that one command can log. Further ones are dropped. */
const maxLines = 100

const knownLevels: ReadonlyArray<LogLevel.Severity> = ["Trace", "Debug", "Info", "Warn", "Error", "Fatal"]

/** Collects a line. The annotations are copied, because the handler may change its object afterwards. */
export const add = (lines: Array<Line>, message: string, options: Options | undefined): void => {
  if (lines.length < maxLines)
    lines.push({ message, level: options?.level, annotations: { ...options?.annotations } })
}

/**
 * Writes the lines of one command. `commandAnnotations` identify the command, and take precedence over a
 * line's own annotations.
 */
export const write = (
  lines: ReadonlyArray<Line>,
  commandAnnotations: Record<string, unknown>
): Effect.Effect<void> =>
  Effect.forEach(lines, (line) => writeLine(line, commandAnnotations), { discard: true })

/** Never fails, because a logger that throws on the application's values must not stop the node. */
const writeLine = (
  { annotations = {}, level, message }: Line,
  commandAnnotations: Record<string, unknown>
): Effect.Effect<void> => {
  // Nothing has validated the level, because `meta.log` ignores invalid options instead of failing the
  // command.
  const validLevel = knownLevels.find((known) => known === level) ?? "Info"
  return Effect.logWithLevel(validLevel)(sanitize(message)).pipe(
    Effect.annotateLogs({ ...Record.map(annotations, sanitize), ...commandAnnotations }),
    Effect.catchCause((cause) =>
      Effect.annotateLogs(
        Effect.logError("The logger threw on a line of meta.log", cause),
        commandAnnotations
      )
    ),
    // If the logger throws again, there is nowhere left to report it.
    Effect.ignoreCause
  )
}

/**
 * Cuts a long string, and escapes its control characters. A handler may log text from its payload, which the
 * caller has chosen. Without this, a caller could flood the log, or forge a line by sending a line break.
 */
const sanitize = (value: unknown): unknown => (typeof value === "string" ? shorten(value) : value)
