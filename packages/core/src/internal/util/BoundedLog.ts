/**
 * A log for messages that someone else can provoke, such as a caller who keeps sending invalid requests. Such
 * a caller controls how often the message appears, and often part of its text. To keep the disk from filling
 * up, this log limits both the rate and the length of its messages.
 */
import * as Effect from "effect/Effect"
import * as Monotonic from "./Monotonic.ts"
import * as ErrorText from "./ErrorText.ts"
import * as LogThrottle from "./LogThrottle.ts"

const maxMessageLength = 2000
/** How many lines of a stack trace are logged. */
const maxFrames = 20
/** What the note about omitted messages calls them, for each log level. */
const plurals = { Info: "lines", Warn: "warnings", Error: "errors" }

/**
 * Logs `message`, followed by the stack trace of `cause`, unless too many messages with the same `topic` have
 * been logged recently. Never let a caller choose the topic: each has its own limit, so the caller could
 * evade it by varying the topic.
 */
export type BoundedLog = (topic: string, message: string, cause?: unknown) => Effect.Effect<void>

/** Escapes control characters, and cuts a long text. */
export const shorten = (message: string): string => {
  // Cut first, so that a huge text is not escaped in full. The extra character shows whether it was too long.
  const escaped = ErrorText.escape(message.slice(0, maxMessageLength + 1))
  if (escaped.length <= maxMessageLength) return escaped
  // The cut may split a surrogate pair.
  return `${escaped.slice(0, maxMessageLength).toWellFormed()}…`
}

/**
 * Makes a log that allows `maxMessages` of each topic in each interval. If messages were omitted, the next
 * one of their topic that is logged says how many.
 */
export const make = (level: keyof typeof plurals, maxMessages = 5, intervalMillis = 60_000): BoundedLog => {
  const log = Effect.logWithLevel(level)
  const plural = plurals[level]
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
