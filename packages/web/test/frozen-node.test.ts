/**
 * Tests what a separate web process does if its node stops responding before it has answered a live query.
 * The client then fails with `QueryStalled`. No node runs here: the tests pass that error to the web server's
 * code.
 */
import * as Caller from "@effect-raft/core/Caller"
import { fromReason, QueryStalled } from "@effect-raft/core/RaftError"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as WebCalls from "../src/internal/WebCalls.ts"
import * as Failures from "../src/internal/Failures.ts"

/** Its detail has the node's address, which a web user must not see. */
const stalled = fromReason(new QueryStalled({ detail: "10.0.0.1:7000: no answer" }))
/** Turns errors into those that web users get. Its argument, which reports refusals, does nothing. */
const failures = Failures.make(() => Effect.void)

// A page gets the results of all its live queries in one stream of _states_. After a 503 it keeps showing its
// answers while it reopens that stream, whereas a 500 would replace them with an error.
it.effect("a stalled node ends the states of a page with a 503 that does not reveal its address", () =>
  Effect.gen(function* () {
    const shown = yield* Effect.flip(failures.failStates(stalled))
    expect(shown).toMatchObject({ status: 503, outcome: "none" })
    expect(shown.message).not.toContain("10.0.0.1")
  })
)

it.effect("an event stream subscribes again after its node has stalled", () =>
  Effect.gen(function* () {
    let attempts = 0
    const changes = () =>
      Stream.suspend(() => {
        attempts++
        return attempts === 1 ? Stream.fail(stalled) : Stream.succeed(7)
      })
    const service = { Count: { changes } } as unknown as WebCalls.Service
    const { subscribe } = WebCalls.make(service, "Count", { success: Schema.Int }, failures)
    const answers = yield* Effect.forkChild(Stream.runCollect(subscribe(Caller.web("ann"), {})))
    // This covers the pause of 250 ms before the second attempt.
    yield* TestClock.adjust("1 second")
    expect(yield* Fiber.join(answers)).toEqual(["7"])
  })
)
