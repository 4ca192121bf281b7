/**
 * A leader that is stopped transfers its leadership first, and waits for the transfer at most an election
 * timeout.
 */
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { handOver } from "../src/internal/Launch.ts"

describe("handing over", () => {
  it.effect("ends when another node is the leader", () => handOver(Effect.succeed("n2"), 500))

  it.effect("ends when the transfer is refused", () =>
    handOver(Effect.fail(fromReason(new NoLeader({ waitedMillis: 3000 }))), 500)
  )

  it.effect("is abandoned after an election timeout if no other node can become the leader", () =>
    Effect.gen(function* () {
      const stopping = yield* Effect.forkChild(handOver(Effect.never, 500), {
        startImmediately: true
      })
      yield* TestClock.adjust(499)
      assert.isUndefined(stopping.pollUnsafe())
      yield* TestClock.adjust(1)
      yield* Fiber.join(stopping)
    })
  )
})
