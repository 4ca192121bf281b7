import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { maxBackoffMillis, RetryBudget } from "../../../src/internal/machines/sessions/RetryBudget.ts"

it.effect.each([
  { situation: "a burst is worked off", calls: 0, answers: 10, mayRetry: true },
  { situation: "each answer brings one new call", calls: 100, answers: 100, mayRetry: true },
  { situation: "nothing is answered, as during a migration", calls: 100, answers: 0, mayRetry: true },
  { situation: "calls arrive twice as fast as answers", calls: 20, answers: 10, mayRetry: false }
])("while $situation, a retry is allowed: $mayRetry", ({ answers, calls, mayRetry }) =>
  Effect.gen(function* () {
    const budget = new RetryBudget()
    // What happened before the refusal does not count.
    budget.calls = 10_000
    const decision = yield* Effect.forkChild(budget.mayRetry, { startImmediately: true })
    yield* TestClock.adjust(maxBackoffMillis / 2 - 1)
    assert.isUndefined(decision.pollUnsafe())
    budget.calls += calls
    budget.answers += answers
    yield* TestClock.adjust(maxBackoffMillis)
    assert.strictEqual(yield* Fiber.join(decision), mayRetry)
  })
)
