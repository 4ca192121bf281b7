/** `CircuitBreakerStore`: our store must behave like that of Effect in memory. */
import { Dice } from "@effect-raft/testing/internal/network/LinkFaults"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as TestClock from "effect/testing/TestClock"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftCircuitBreaker from "../../src/RaftCircuitBreaker.ts"

const ours = RaftCircuitBreaker.layer.pipe(Layer.provide(ClusterMachine.layerMemory))

const policies = [
  CircuitBreaker.consecutive(2),
  CircuitBreaker.rate({ threshold: 0.5, size: 4, minimumCalls: 3 })
]

/** Runs random calls, some at the same time, and describes what happens. */
const describeCalls = Effect.fnUntraced(function* (
  store: CircuitBreaker.CircuitBreakerStore["Service"],
  seed: number
) {
  const dice = new Dice()
  dice.reset(seed, 0)
  const breaker = yield* CircuitBreaker.make({
    tripPolicy: policies[seed % 2]!,
    openDuration: "20 seconds"
  }).pipe(Effect.provideService(CircuitBreaker.CircuitBreakerStore, store))
  const states: Array<CircuitBreaker.State> = []
  const admissions: Array<string> = []
  const running: Array<Deferred.Deferred<void, string>> = []
  for (let i = 0; i < 400; i++) {
    const key = `key${dice.within([0, 1])}`
    yield* TestClock.adjust(Duration.seconds(dice.within([0, 6])))
    if (dice.happens(0.5)) {
      const end = yield* Deferred.make<void, string>()
      const fiber = yield* Effect.forkChild(breaker.execute(Deferred.await(end), { key }))
      yield* TestClock.adjust(0)
      const exit = fiber.pollUnsafe()
      if (exit === undefined) running.push(end)
      const reason =
        exit !== undefined && Exit.isFailure(exit)
          ? (yield* Effect.flip(Fiber.join(fiber)) as Effect.Effect<CircuitBreaker.CircuitBreakerError>)
              .reason._tag
          : "admitted"
      admissions.push(reason)
    } else {
      const [end] = running.splice(dice.within([0, running.length - 1]), 1)
      const isFailure = dice.happens(0.6)
      if (end !== undefined)
        yield* isFailure ? Deferred.fail(end, "failed") : Deferred.succeed(end, undefined)
      yield* TestClock.adjust(0)
    }
    states.push(yield* breaker.state(key))
  }
  return { states, admissions }
})

describe("RaftCircuitBreaker", () => {
  it.effect.each([1, 2, 3, 4, 5, 6])("behaves like the store of Effect in memory (seed %s)", (seed) =>
    Effect.gen(function* () {
      const stores = [yield* Layer.build(ours), yield* Layer.build(CircuitBreaker.layerStoreMemory())]
      const [seen, expected] = yield* Effect.forEach(stores, (store) =>
        describeCalls(Context.get(store, CircuitBreaker.CircuitBreakerStore), seed)
      )
      assert.deepStrictEqual(seen, expected)
      for (const reason of ["CircuitHalfOpen", "CircuitOpen", "admitted"])
        assert.include(expected!.admissions, reason)
    })
  )

  it.effect("refuses calls through an open circuit whose key ends with half an emoji", () =>
    Effect.gen(function* () {
      const store = yield* CircuitBreaker.CircuitBreakerStore
      const key = "a😀".slice(0, 2)
      const tripPolicy = CircuitBreaker.consecutive(1)
      yield* store.record({
        key,
        outcome: "Failure",
        openFor: Duration.seconds(1),
        generation: 0,
        tripPolicy
      })
      assert.strictEqual((yield* Effect.flip(store.admit(key))).reason._tag, "CircuitOpen")
    }).pipe(Effect.provide(ours))
  )

  it.effect("lets another call try when the process of the first one is dead", () =>
    Effect.gen(function* () {
      const machine = yield* ClusterMachine
      const store = yield* CircuitBreaker.CircuitBreakerStore
      const failed = { key: "a", outcome: "Failure", openFor: Duration.seconds(1) } as const
      yield* store.record({ ...failed, generation: 0, tripPolicy: CircuitBreaker.consecutive(1) })
      yield* TestClock.adjust("1 second")
      // Nothing renews this probe.
      assert.strictEqual((yield* machine.AdmitCall({ key: "a" }))._tag, "Admitted")
      const error = yield* Effect.flip(store.admit("a"))
      assert.strictEqual(error.reason._tag, "CircuitHalfOpen")
      yield* TestClock.adjust("10 seconds")
      assert.isTrue((yield* store.admit("a")).probe)
      // This one is renewed.
      yield* TestClock.adjust("1 minute")
      assert.strictEqual((yield* Effect.flip(store.admit("a"))).reason._tag, "CircuitHalfOpen")
    }).pipe(Effect.provide(RaftCircuitBreaker.layer.pipe(Layer.provideMerge(ClusterMachine.layerMemory))))
  )
})
