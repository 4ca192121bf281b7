/**
 * A call that its leader refuses, as during a transfer that fails, while the node's status stays the same.
 */
import { expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { atLeader } from "../../../src/internal/raft/calls/AtLeader.ts"
import { NotLeader } from "../../../src/internal/raft/errors/Unavailable.ts"
import { followerOf } from "../../support/consensus/Harness.ts"

const { state } = followerOf("n2", { term: 1 })

const callRefused = Effect.fnUntraced(function* (refusals: number) {
  const clock = yield* Clock.Clock
  const nowMillis = () => clock.currentTimeMillisUnsafe()
  const node = {
    state: () => state,
    nowMillis,
    stopped: () => undefined,
    nextStatus: (dueMillis: number) => Effect.sleep(Math.max(1, dueMillis - nowMillis()))
  }
  let attempts = 0
  const attempt = () => (attempts++ < refusals ? Effect.fail(new NotLeader({ leader: null })) : Effect.void)
  return yield* Effect.forkChild(Effect.result(atLeader(node, attempt)), { startImmediately: true })
})

it.effect("a call that is refused once is retried long before its timeout", () =>
  Effect.gen(function* () {
    const call = yield* callRefused(1)
    yield* TestClock.adjust(state.config.requestTimeoutMillis / 2)
    expect(call.pollUnsafe()).toMatchObject({ value: { _tag: "Success" } })
  })
)

it.effect("a call that is always refused fails with NoLeader at its timeout", () =>
  Effect.gen(function* () {
    const call = yield* callRefused(Infinity)
    yield* TestClock.adjust(state.config.requestTimeoutMillis)
    expect(call.pollUnsafe()).toMatchObject({ value: { failure: { _tag: "NoLeader" } } })
  })
)
