/** The timer of pending calls, when the process pauses. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { runTimeouts } from "../../../src/internal/raft/calls/PendingCalls.ts"

/**
 * When a call that began at 0 expires with a timeout of a second, if the timer fires `lateMillis` too late.
 */
const expiryOf = Effect.fnUntraced(function* ({
  lateMillis = 0,
  pausedMillis = 0
}: {
  lateMillis?: number
  pausedMillis?: number
}) {
  const clock = yield* TestClock.testClockWith(Effect.succeed)
  let offsetMillis = 0
  let expiredMillis: number | undefined
  const nowMillis = () => clock.currentTimeMillisUnsafe() + offsetMillis
  const call = {
    oldestMillis: () => (expiredMillis === undefined ? 0 : undefined),
    expire: (sinceMillis: number) => {
      if (sinceMillis >= 0) expiredMillis ??= nowMillis()
    }
  }
  const timer = runTimeouts({
    timeoutMillis: 1000,
    nowMillis,
    extensionMillis: () => pausedMillis,
    calls: [call]
  })
  yield* Effect.forkScoped(timer, { startImmediately: true })
  offsetMillis = lateMillis
  yield* TestClock.adjust("10 seconds")
  return expiredMillis
})

it.effect.each([
  ["without a pause, a call expires after its timeout", {}, 1000],
  ["a timer that fires late leaves time to read the answers", { lateMillis: 4000 }, 5050],
  ["a pause of the node does not count", { pausedMillis: 700 }, 1700],
  ["pauses at most double the timeout", { pausedMillis: 60_000 }, 2000]
] as const)("$0", ([, given, expected]) =>
  Effect.map(expiryOf(given), (millis) => assert.strictEqual(millis, expected))
)
