/** The same warning is logged once a minute, also if the wall clock changes. */
import { NodeClock } from "@effect-raft/testing/internal/simulation/Nemesis"
import * as RateLimitedWarning from "../src/internal/net/RateLimitedWarning.ts"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"

it.effect("a warning is logged again after a minute although the wall clock was set back", () =>
  Effect.gen(function* () {
    const logged: Array<unknown> = []
    const logger = Logger.make(({ message }) => void logged.push(message))
    const clock = new NodeClock(yield* Clock.Clock, 0)
    const warn = RateLimitedWarning.make()
    const warnNow = warn("no answer").pipe(
      Effect.provideService(Clock.Clock, clock),
      Effect.provide(Logger.layer([logger]))
    )
    yield* warnNow
    yield* warnNow
    assert.lengthOf(logged, 1)
    clock.jump(-3_600_000)
    yield* TestClock.adjust("1 minute")
    yield* warnNow
    assert.lengthOf(logged, 2)
  })
)
