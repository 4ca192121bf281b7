/**
 * Logs the same warning at most once a minute, or in another interval. A link retries many times a minute, and a port
 * scanner connects even more often.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"

const maxRemembered = 256

/**
 * Returns a function that logs a warning, unless it logged the same text within `interval`. Default: one minute.
 * Control characters are escaped, because the text may quote a handshake or a certificate.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (interval: Duration.Input = "1 minute"): ((message: string) => Effect.Effect<void>) => {
  const quietMillis = Duration.toMillis(interval)
  const loggedAtMillis = new Map<string, number>()
  return (message) =>
    Effect.flatMap(Monotonic.currentMillis, (nowMillis) => {
      const last = loggedAtMillis.get(message)
      if (last !== undefined && nowMillis - last < quietMillis) return Effect.void
      if (loggedAtMillis.size >= maxRemembered) loggedAtMillis.clear()
      loggedAtMillis.set(message, nowMillis)
      return Effect.logWarning(ErrorText.escape(message))
    })
}
