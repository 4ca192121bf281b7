/**
 * Tests how `ClosedLoop` accounts for its _extra operations_, which start at a fixed interval (`paceMillis`)
 * and so can overlap. The loads run in virtual time.
 */
import { expect, it, vi } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as ClosedLoop from "../src/ClosedLoop.ts"

/** Each operation takes this long, so five of the extra ones overlap. */
const latencyMillis = 500

/** Runs a second of warm-up and a measured second, with one client and an extra operation every 100 ms. */
const runLoad = Effect.fnUntraced(function* (operation: Effect.Effect<void, string>) {
  // `ClosedLoop` reads `performance.now()`, which the test clock does not control.
  const clock = yield* Clock.Clock
  const now = vi.spyOn(performance, "now").mockImplementation(() => clock.currentTimeMillisUnsafe())
  yield* Effect.addFinalizer(() => Effect.sync(() => now.mockRestore()))

  const load = yield* Effect.forkChild(
    ClosedLoop.run({ clients: 1, paceMillis: 100, warmUpSeconds: 1, seconds: 1, operation: () => operation })
  )
  yield* TestClock.adjust("3 seconds")
  return yield* Fiber.join(load)
}, Effect.scoped)

it.effect("the latency of an extra operation counts from its own start, even if others start after it", () =>
  Effect.gen(function* () {
    const result = yield* runLoad(Effect.sleep(latencyMillis))

    // The client has only three answers in the measured second, so most are those of extra operations.
    expect(result.operations).toBeGreaterThanOrEqual(10)
    expect(result.latencies.min / 1e6).toBeCloseTo(latencyMillis, -1)
  })
)

it.effect("an extra operation that was sent during the warm-up does not count as failed", () =>
  Effect.gen(function* () {
    const failIfSentInWarmUp = Effect.gen(function* () {
      const sentMillis = yield* Clock.currentTimeMillis
      yield* Effect.sleep(latencyMillis)
      if (sentMillis < 1000) return yield* Effect.fail("refused")
    })

    const result = yield* runLoad(failIfSentInWarmUp)

    expect(result.operations).toBeGreaterThan(0)
    expect(result.failed).toBe(0)
  })
)
