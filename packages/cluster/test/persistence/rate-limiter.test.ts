/** `RateLimiterStore`: our store must give the same answers as that of Effect in memory. */
import { Dice } from "@effect-raft/testing/internal/network/LinkFaults"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as TestClock from "effect/testing/TestClock"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRateLimiter from "../../src/RaftRateLimiter.ts"

type Store = RateLimiter.RateLimiterStore["Service"]

/** A random call, with its answer as numbers. */
const nextCall = (dice: Dice): ((store: Store) => Effect.Effect<ReadonlyArray<unknown>, unknown>) => {
  const key = `key${dice.within([0, 2])}`
  const tokens = dice.within([0, 8]) / 2
  const refillRate = Duration.millis(dice.within([1, 200]) / 2)
  const limit = dice.within([1, 6])
  switch (dice.within([0, 4])) {
    case 0:
      return ({ fixedWindow }) => fixedWindow({ key, tokens, refillRate, limit })
    case 1:
      return ({ fixedWindow }) => fixedWindow({ key: `${key} open`, tokens, refillRate, limit: undefined })
    case 2: {
      const allowOverflow = dice.happens(0.5)
      return ({ tokenBucket }) => tokenBucket({ key, tokens, refillRate, limit, allowOverflow })
    }
    case 3:
      return ({ adaptiveConsume }) =>
        adaptiveConsume({
          key,
          tokens,
          fallbackLimit: 10,
          fallbackWindow: Duration.seconds(1)
        }).pipe(Effect.map(({ delay, epoch, phase }) => [Duration.toMillis(delay), epoch, phase]))
    default: {
      const epoch = dice.within([0, 4])
      const status = dice.happens(0.9) ? 429 : 200
      const retryAfter = dice.happens(0.9) ? Duration.millis(dice.within([0, 1000])) : undefined
      return ({ adaptiveFeedback }) =>
        Effect.as(adaptiveFeedback({ key, epoch, tokens, status, retryAfter }), [])
    }
  }
}

describe("RaftRateLimiter", () => {
  it.effect.each([1, 2])("answers as the store of Effect in memory (seed %s)", (seed) =>
    Effect.gen(function* () {
      const ours = Context.get(
        yield* Layer.build(RaftRateLimiter.layer.pipe(Layer.provide(ClusterMachine.layerMemory))),
        RateLimiter.RateLimiterStore
      )
      const theirs = Context.get(
        yield* Layer.build(RateLimiter.layerStoreMemory),
        RateLimiter.RateLimiterStore
      )
      const dice = new Dice()
      dice.reset(seed, 0)
      const phases = new Set<unknown>()
      for (let i = 0; i < 2000; i++) {
        yield* TestClock.adjust(dice.happens(0.01) ? "2 minutes" : dice.within([0, 60]))
        const call = nextCall(dice)
        const [answer, expected] = [yield* call(ours), yield* call(theirs)]
        assert.strictEqual(answer.length, expected.length)
        answer.forEach((value, at) => {
          const other = expected[at]
          if (typeof value === "number" && typeof other === "number")
            assert.closeTo(value, other, 1e-3, `call ${i}`)
          else assert.strictEqual(value, other, `call ${i}`)
          phases.add(value)
        })
      }
      for (const phase of ["inactive", "cooldown", "learning", "learned"])
        assert.isTrue(phases.has(phase), phase)
    })
  )

  it.effect("shares a limit among all processes", () =>
    Effect.gen(function* () {
      const machine = Layer.succeed(ClusterMachine, yield* ClusterMachine)
      const limiters = yield* Effect.forEach([1, 2], () =>
        Effect.map(
          Layer.build(
            RateLimiter.layer.pipe(Layer.provide(RaftRateLimiter.layer), Layer.provide(Layer.fresh(machine)))
          ),
          Context.get(RateLimiter.RateLimiter)
        )
      )
      const consume = (limiter: RateLimiter.RateLimiter) =>
        limiter.consume({ key: "login", limit: 3, window: "1 minute" })
      for (const limiter of [...limiters, limiters[0]!]) yield* consume(limiter)
      const error = yield* Effect.flip(consume(limiters[1]!))
      assert.strictEqual(error.reason._tag, "RateLimitExceeded")
      yield* TestClock.adjust("1 minute")
      assert.strictEqual((yield* consume(limiters[1]!)).remaining, 2)
    }).pipe(Effect.provide(ClusterMachine.layerMemory))
  )
})
