/**
 * How long `DeadRunners` watches a runner that has left the list. The outcomes of its probes are scripted.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as DeadRunners from "../../src/internal/runner/DeadRunners.ts"

type Outcome = Effect.Success<ReturnType<DeadRunners.Probe>>

const shards = ["default:1"]
/** Longer than any of these tests, so that no lock expires. */
const ttlMillis = 600_000

/**
 * Watches a runner that leaves the list with its lock held. Each probe takes a second, and has the next of
 * `outcomes`. Returns the number of probes, and the shards that a successor then gets.
 */
const watchLeavingRunner = Effect.fnUntraced(function* (outcomes: ReadonlyArray<Outcome>) {
  const cluster = yield* ClusterMachine
  const leaving = { address: "leaving:1", process: "leaving:1/1" }
  const runner = JSON.stringify({ address: { host: "leaving", port: 1 }, groups: ["default"], weight: 1 })
  yield* cluster.RegisterRunner({ ...leaving, runner, isHealthy: true, ttlMillis })
  yield* cluster.AcquireShards({ ...leaving, shards, ttlMillis })

  const probeStarted = yield* Latch.make()
  let probes = 0
  const probe = Effect.sync(() => outcomes[probes++] ?? "unreachable")
  yield* Layer.build(
    DeadRunners.layer(() => Effect.andThen(probeStarted.open, Effect.delay(probe, "1 second")))
  )
  yield* probeStarted.await
  yield* cluster.UnregisterRunner(leaving)
  yield* TestClock.adjust("20 seconds")
  return { probes, freeShards: yield* cluster.AcquireShards({ address: "next:1", shards, ttlMillis }) }
}, Effect.provide(ClusterMachine.layerMemory))

it.effect("the shards of a runner that closes its connections and is then killed are released", () =>
  Effect.gen(function* () {
    const { freeShards } = yield* watchLeavingRunner(["broken", "broken", "refused"])
    assert.deepEqual(freeShards, shards)
  })
)

it.effect("a runner that has left is not probed forever, although its port accepts connections", () =>
  Effect.gen(function* () {
    const { freeShards, probes } = yield* watchLeavingRunner(Array.from({ length: 20 }, () => "broken"))
    // One probe had begun before the runner left, and three follow.
    assert.strictEqual(probes, 4)
    assert.deepEqual(freeShards, [])
  })
)
