/** A separate web process whose node falls silent before it has answered a live query. */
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

const stalled = fromReason(new QueryStalled({ detail: "10.0.0.1:7000: no answer" }))
const failures = Failures.make(() => Effect.void)

it.effect("a page's states end with 503, so the page keeps its answers and asks again", () =>
  Effect.gen(function* () {
    const shown = yield* Effect.flip(failures.failStates(stalled))
    expect(shown).toMatchObject({ status: 503, outcome: "none" })
    expect(shown.message).not.toContain("10.0.0.1")
  })
)

it.effect("an event stream continues at the next node", () =>
  Effect.gen(function* () {
    let attempts = 0
    const changes = () => Stream.suspend(() => (++attempts === 1 ? Stream.fail(stalled) : Stream.succeed(7)))
    const service = { Count: { changes } } as unknown as WebCalls.Service
    const { subscribe } = WebCalls.make(service, "Count", { success: Schema.Int }, failures)
    const answers = yield* Effect.forkChild(Stream.runCollect(subscribe(Caller.web("ann"), {})))
    yield* TestClock.adjust("1 second")
    expect(yield* Fiber.join(answers)).toEqual(["7"])
  })
)
