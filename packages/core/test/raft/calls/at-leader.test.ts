/**
 * Tests that `atLeader` retries a call which the known leader refuses, as a leader does during a transfer of
 * leadership. If the transfer fails, the caller's node sees no change of leader or term. So `atLeader` cannot
 * wait for such a change, and has to poll.
 *
 * The node is a fake whose status never changes, and time is virtual.
 */
import { expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { atLeader } from "../../../src/internal/raft/calls/AtLeader.ts"
import { NotLeader } from "../../../src/internal/raft/errors/Unavailable.ts"
import { followerOf } from "../../support/consensus/Harness.ts"

/** The state of a follower that knows n2 as its leader. */
const { state } = followerOf("n2", { term: 1 })

/** Starts a call whose first `refusals` attempts fail with `NotLeader`. Its fiber returns a `Result`. */
const startCall = Effect.fnUntraced(function* (refusals: number) {
  const clock = yield* Clock.Clock
  const nowMillis = () => clock.currentTimeMillisUnsafe()
  const node = {
    state: () => state,
    nowMillis,
    stopped: () => undefined,
    // This would end early at a change of the status. Here it always lasts until it is due.
    nextStatus: (dueMillis: number) => Effect.sleep(Math.max(1, dueMillis - nowMillis()))
  }
  let attempts = 0
  const attempt = () => {
    attempts += 1
    return attempts <= refusals ? Effect.fail(new NotLeader({ leader: null })) : Effect.void
  }
  return yield* Effect.forkChild(Effect.result(atLeader(node, attempt)), { startImmediately: true })
})

it.effect("a call that is refused once is retried long before its timeout", () =>
  Effect.gen(function* () {
    const call = yield* startCall(1)
    yield* TestClock.adjust(state.config.requestTimeoutMillis / 2)
    expect(call.pollUnsafe()).toMatchObject({ value: { _tag: "Success" } })
  })
)

it.effect("a call that is always refused fails with NoLeader at its timeout", () =>
  Effect.gen(function* () {
    const call = yield* startCall(Infinity)
    yield* TestClock.adjust(state.config.requestTimeoutMillis)
    expect(call.pollUnsafe()).toMatchObject({ value: { failure: { _tag: "NoLeader" } } })
  })
)
