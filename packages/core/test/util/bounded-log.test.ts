import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import * as BoundedLog from "../../src/internal/util/BoundedLog.ts"

it.effect("a stranger's control characters are escaped, and the next line counts the omitted ones", () => {
  const lines: Array<string> = []
  const logger = Logger.make(({ message }) => void lines.push(String(message)))
  return Effect.gen(function* () {
    const warn = BoundedLog.make("Warn", 1)("refusals", "Refused CN=é\n\u001b[2J")
    yield* Effect.all([warn, warn, warn, TestClock.adjust("1 minute"), warn])
    const line = "Refused CN=é\\n\\u001b[2J"
    expect(lines).toEqual([line, `${line} (2 similar warnings were omitted)`])
  }).pipe(Effect.provide(Logger.layer([logger])))
})
