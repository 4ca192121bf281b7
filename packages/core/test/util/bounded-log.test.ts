/**
 * Tests `BoundedLog`, the rate-limited log for messages that somebody else can provoke, under a test clock.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as BoundedLog from "../../src/internal/util/BoundedLog.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"

/**
 * A warning that quotes a name chosen by an attacker. The line break could forge a line of the log, and the
 * escape sequence would clear a terminal. The "é" is harmless, and must stay.
 */
const hostileMessage = "Refused CN=é\n\u001b[2J"
const escapedMessage = "Refused CN=é\\n\\u001b[2J"

it.effect("a repeated warning is logged escaped, once a minute, with a count of the omitted ones", () => {
  const logs = LogCapture.make()
  return Effect.gen(function* () {
    const maxPerMinute = 1
    const log = BoundedLog.make("Warn", maxPerMinute)
    const warn = log("refusals", hostileMessage)

    // The first warning is logged, and the next two are omitted.
    yield* Effect.all([warn, warn, warn])
    yield* TestClock.adjust("1 minute")
    yield* warn

    expect(logs.lines).toEqual([escapedMessage, `${escapedMessage} (2 similar warnings were omitted)`])
  }).pipe(Effect.provide(logs.layer))
})
