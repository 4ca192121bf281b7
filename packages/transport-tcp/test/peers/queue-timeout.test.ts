/**
 * Tests `QueueTimeout`, the timeout for dials that wait behind each other at a busy peer. A dial's timeout
 * starts again whenever the same peer answers an earlier dial. The dials here are only sleeps on the
 * `TestClock`, and all times are in seconds since the start.
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as QueueTimeout from "../../src/internal/peers/QueueTimeout.ts"

const timeoutSeconds = 5

const answerAt = (seconds: number) => Effect.as(Effect.sleep(seconds * 1000), "answer")
const refusalAt = (seconds: number) => Effect.delay(Effect.fail("refusal"), seconds * 1000)

interface Dial {
  readonly peer: string
  readonly response: Effect.Effect<string, string>
  /** How and when the dial must end, such as "timeout at 5". */
  readonly expected: string
}

/** Starts all dials at time 0, in the given order, and checks how and when each ends. */
const checkDials = Effect.fnUntraced(function* (...dials: ReadonlyArray<Dial>) {
  const withTimeout = QueueTimeout.make(timeoutSeconds * 1000)
  const fibers = yield* Effect.forEach(dials, ({ peer, response }) =>
    withTimeout(peer, response, () => "timeout").pipe(
      Effect.catch(Effect.succeed),
      Effect.zipWith(Clock.currentTimeMillis, (outcome, millis) => `${outcome} at ${millis / 1000}`),
      Effect.forkChild({ startImmediately: true })
    )
  )
  // Every dial in these tests has ended after 20 seconds.
  for (let second = 0; second < 20; second++) yield* TestClock.adjust(1000)
  assert.deepStrictEqual(
    yield* Effect.forEach(fibers, Fiber.join),
    dials.map(({ expected }) => expected)
  )
})

it.effect("a dial's timeout starts again each time its peer answers or refuses an earlier dial", () =>
  checkDials(
    { peer: "a", response: answerAt(4), expected: "answer at 4" },
    { peer: "a", response: refusalAt(8), expected: "refusal at 8" },
    { peer: "a", response: answerAt(12), expected: "answer at 12" },
    { peer: "a", response: Effect.never, expected: "timeout at 17" }
  )
)

it.effect("all dials to a silent peer end after one timeout, even if another peer answers", () =>
  checkDials(
    { peer: "b", response: answerAt(4), expected: "answer at 4" },
    { peer: "a", response: Effect.never, expected: "timeout at 5" },
    { peer: "a", response: Effect.never, expected: "timeout at 5" }
  )
)

it.effect("an unanswered dial gets no more time when a later one is answered", () =>
  checkDials(
    { peer: "a", response: Effect.never, expected: "timeout at 5" },
    { peer: "a", response: answerAt(4), expected: "answer at 4" }
  )
)
