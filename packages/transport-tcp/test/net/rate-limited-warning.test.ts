import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as RateLimitedWarning from "../../src/internal/net/RateLimitedWarning.ts"

it.effect("a warning that quotes a stranger's control characters has them escaped", () =>
  Effect.gen(function* () {
    const lines: Array<string> = []
    const logger = Logger.make(({ message }) => void lines.push(String(message)))
    yield* Effect.provide(RateLimitedWarning.make()("Refused CN=é\n\u001b[2J"), Logger.layer([logger]))
    expect(lines).toEqual(["Refused CN=é\\n\\u001b[2J"])
  })
)
