/**
 * Any visitor sees when a socket is renewed and when it ends, so those times must not reveal `Math.random()`.
 */
import { expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Random } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Admission from "../src/internal/Admission.ts"

const refuse = (): never => {
  throw new Error("a random number was drawn")
}

it.effect("the renewals and the ends of sockets are spread evenly, without random numbers", () =>
  Effect.gen(function* () {
    const { expired, nextRenewalMillis } = Admission.make({
      caller: () => Effect.die("unused"),
      origins: undefined,
      limits: Admission.defaultLimits,
      maxAgeMillis: 1000,
      scope: yield* Effect.scope,
      awaitSlice: Effect.void,
      awaitBodySlice: Effect.void
    })
    const renewals = yield* Effect.replicateEffect(nextRenewalMillis, 30)
    const ending = yield* Effect.forkChild(
      Effect.replicateEffect(Effect.andThen(expired, Clock.currentTimeMillis), 30, { concurrency: 30 }),
      { startImmediately: true }
    )
    yield* TestClock.adjust(1000)
    const toSteps = (times: ReadonlyArray<number>) =>
      new Set(times.map((millis) => Math.ceil(millis / 50) * 50))
    expect(toSteps(renewals)).toEqual(new Set([750, 800, 850]))
    expect(toSteps(yield* Fiber.join(ending))).toEqual(new Set([950, 1000]))
  }).pipe(Effect.provideService(Random.Random, { nextDoubleUnsafe: refuse, nextIntUnsafe: refuse }))
)
