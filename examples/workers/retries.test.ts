/** Tests which errors `retryThroughOutages` retries. The calls are fakes, so no cluster is needed. */
import * as RaftError from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import { Effect, Fiber } from "effect"
import { TestClock } from "effect/testing"
import { retryThroughOutages } from "./Calls.ts"

/** Gives `retryThroughOutages` a call that fails once for this reason, and would then succeed. */
const failOnceWith = Effect.fn(function* (reason: RaftError.QueryStalled | RaftError.AnswerTooLarge) {
  let attempts = 0
  const call = Effect.suspend(() => {
    attempts++
    return attempts === 1 ? RaftError.fromReason(reason) : Effect.void
  })
  const fiber = yield* Effect.forkChild(retryThroughOutages(call))
  // A retry comes after about a second.
  yield* TestClock.adjust("2 seconds")
  const exit = yield* Fiber.await(fiber)
  return { attempts, outcome: exit._tag }
})

it.effect("a call is retried if a node froze during its query", () =>
  Effect.gen(function* () {
    const result = yield* failOnceWith(new RaftError.QueryStalled({ detail: "frozen" }))
    assert.deepStrictEqual(result, { attempts: 2, outcome: "Success" })
  })
)

it.effect("a call fails without a retry if its reply is too large", () =>
  Effect.gen(function* () {
    const result = yield* failOnceWith(
      new RaftError.AnswerTooLarge({ bytes: 2, maxBytes: 1, isApplied: true })
    )
    assert.deepStrictEqual(result, { attempts: 1, outcome: "Failure" })
  })
)
