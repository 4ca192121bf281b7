/**
 * Tests the two times that `Admission` chooses for each WebSocket: when its page should _renew_ it, by
 * opening a new one, and when it _expires_, so that the server ends it.
 *
 * These times must differ between sockets, or pages that have connected together would reconnect together.
 * But they must not be random: any visitor can observe them, and could then predict the process's
 * `Math.random()`.
 */
import { expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Random } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Admission from "../src/internal/Admission.ts"

const failOnDraw = (): never => {
  throw new Error("a random number was drawn")
}

const socketCount = 30
const maxAgeMillis = 1000
const bucketMillis = 50

/**
 * Sorts the times into buckets, each of which is named by its end. Expects that exactly these buckets are
 * used, and that each is within two of an equal share.
 */
const expectEvenSpread = (times: ReadonlyArray<number>, expectedBuckets: ReadonlyArray<number>) => {
  const buckets = times.map((millis) => Math.ceil(millis / bucketMillis) * bucketMillis)
  expect(new Set(buckets)).toEqual(new Set(expectedBuckets))
  const equalShare = times.length / expectedBuckets.length
  for (const expected of expectedBuckets) {
    const count = buckets.filter((bucket) => bucket === expected).length
    expect(Math.abs(count - equalShare)).toBeLessThanOrEqual(2)
  }
}

it.effect("the times at which sockets are renewed and expire are spread evenly, without random numbers", () =>
  Effect.gen(function* () {
    const { expired, nextRenewalMillis } = Admission.make({
      caller: () => Effect.die("unused"),
      origins: undefined,
      limits: Admission.defaultLimits,
      maxAgeMillis,
      scope: yield* Effect.scope,
      awaitSlice: Effect.void,
      awaitBodySlice: Effect.void
    })
    const renewalTimes = yield* Effect.replicateEffect(nextRenewalMillis, socketCount)
    // All sockets open at the virtual time 0.
    const awaitExpiryTime = Effect.andThen(expired, Clock.currentTimeMillis)
    const expiring = yield* Effect.forkChild(
      Effect.replicateEffect(awaitExpiryTime, socketCount, { concurrency: socketCount }),
      { startImmediately: true }
    )
    yield* TestClock.adjust(maxAgeMillis)

    // A socket is renewed at 70 to 85% of the maximum age, and expires at 90 to 100%.
    expectEvenSpread(renewalTimes, [750, 800, 850])
    expectEvenSpread(yield* Fiber.join(expiring), [950, 1000])
  }).pipe(Effect.provideService(Random.Random, { nextDoubleUnsafe: failOnDraw, nextIntUnsafe: failOnDraw }))
)
