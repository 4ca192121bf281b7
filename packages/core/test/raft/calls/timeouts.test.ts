/**
 * Tests `runTimeouts`, the one timer that fails a node's pending calls, and how it allows for pauses of the
 * process. It runs on Effect's `TestClock`, and watches one fake call.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { runTimeouts } from "../../../src/internal/raft/calls/PendingCalls.ts"

const timeoutMillis = 1000

/** After firing late, the timer waits this long, so that answers that arrived meanwhile are read first. */
const readingMillis = 50

/** Returns the time at which a call that began at 0 is timed out. */
const expiryOf = Effect.fnUntraced(function* ({
  lateMillis = 0,
  pausedMillis = 0
}: {
  /** How much too late the timer fires. */
  lateMillis?: number
  /** How long the node reports that it was paused during the call. */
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
    timeoutMillis,
    nowMillis,
    extensionMillis: () => pausedMillis,
    calls: [call]
  })
  yield* Effect.forkScoped(timer, { startImmediately: true })
  // The timer is asleep now. Moving its clock ahead makes it look late when it wakes.
  offsetMillis = lateMillis
  yield* TestClock.adjust("10 seconds")
  return expiredMillis
})

it.effect.each([
  ["without a pause, a call expires after its timeout", {}, timeoutMillis],
  [
    "a timer that fires late leaves time to read waiting answers before a call expires",
    { lateMillis: 4000 },
    timeoutMillis + 4000 + readingMillis
  ],
  ["a pause of the node extends the timeout by its length", { pausedMillis: 700 }, timeoutMillis + 700],
  ["pauses at most double the timeout", { pausedMillis: 60_000 }, 2 * timeoutMillis]
] as const)("$0", ([, given, expected]) =>
  Effect.map(expiryOf(given), (millis) => assert.strictEqual(millis, expected))
)
