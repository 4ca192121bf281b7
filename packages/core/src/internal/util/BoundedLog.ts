/** Logs what a caller can cause at any rate, and with a text of any length, without filling the disk. */
import * as Effect from "effect/Effect"
import * as Monotonic from "./Monotonic.ts"
import * as ErrorText from "./ErrorText.ts"
import * as LogThrottle from "./LogThrottle.ts"

const maxMessageLength = 2000
const maxFrames = 20
const plurals = { Info: "lines", Warn: "warnings", Error: "errors" }

/**
 * Each `topic` has its own allowance, so a caller who can choose it escapes the limit. `cause` adds its stack
 * trace.
 */
export type BoundedLog = (topic: string, message: string, cause?: unknown) => Effect.Effect<void>

/** Escapes control characters, and cuts a long text. */
export const shorten = (message: string): string => {
  const escaped = ErrorText.escape(message.slice(0, maxMessageLength + 1))
  return escaped.length > maxMessageLength ? `${escaped.slice(0, maxMessageLength).toWellFormed()}…` : escaped
}

/** The first message of a topic after a gap says how many were omitted. */
export const make = (level: keyof typeof plurals, maxMessages = 5, intervalMillis = 60_000): BoundedLog => {
  const [log, plural] = [Effect.logWithLevel(level), plurals[level]]
  const throttle = LogThrottle.make(intervalMillis, maxMessages)
  return (topic, message, cause) =>
    Effect.flatMap(Monotonic.currentMillis, (nowMillis) => {
      const omitted = throttle(topic, nowMillis)
      if (omitted === undefined) return Effect.void
      const note = omitted > 0 ? ` (${omitted} similar ${plural} were omitted)` : ""
      const frames = ErrorText.listFrames(cause).slice(0, maxFrames)
      return log([shorten(message) + note, ...frames.map(shorten)].join("\n"))
    })
}
