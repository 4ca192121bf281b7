import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as QueueTimeout from "../../src/internal/peers/QueueTimeout.ts"

const answer = (seconds: number) => Effect.as(Effect.sleep(seconds * 1000), "answer")
const refusal = (seconds: number) => Effect.delay(Effect.fail("refusal"), seconds * 1000)

/** Starts the dials in order, with a timeout of five seconds, and checks how and when each ends. */
const check = Effect.fnUntraced(function* (
  ...dials: ReadonlyArray<readonly [peer: string, dial: Effect.Effect<string, string>, expected: string]>
) {
  const timeout = QueueTimeout.make(5000)
  const fibers = yield* Effect.forEach(dials, ([peer, dial]) =>
    timeout(peer, dial, () => "timeout").pipe(
      Effect.catch(Effect.succeed),
      Effect.zipWith(Clock.currentTimeMillis, (end, millis) => `${end} at ${millis / 1000}`),
      Effect.forkChild({ startImmediately: true })
    )
  )
  for (let second = 0; second < 20; second++) yield* TestClock.adjust(1000)
  assert.deepStrictEqual(
    yield* Effect.forEach(fibers, Fiber.join),
    dials.map((dial) => dial[2])
  )
})

it.effect("a dial waits for as long as its peer answers earlier ones", () =>
  check(
    ["a", answer(4), "answer at 4"],
    ["a", refusal(8), "refusal at 8"],
    ["a", answer(12), "answer at 12"],
    ["a", Effect.never, "timeout at 17"]
  )
)

it.effect("all dials of a silent peer end after one timeout, whatever other peers do", () =>
  check(
    ["b", answer(4), "answer at 4"],
    ["a", Effect.never, "timeout at 5"],
    ["a", Effect.never, "timeout at 5"]
  )
)

it.effect("a lost dial gets no more time when a later one is answered", () =>
  check(["a", Effect.never, "timeout at 5"], ["a", answer(4), "answer at 4"])
)
