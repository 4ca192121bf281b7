/** The same seed gives the same trace, byte for byte, and another seed a different one. */
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { layerClock } from "@effect-raft/testing/RaftTest"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const run = (seed: string) =>
  Effect.gen(function* () {
    const cluster = yield* TestCluster.make(Journal, { size: 3, seed, network: LinkFaults.unreliable })
    yield* cluster.at(yield* cluster.awaitLeader()).Append({ text: "a" })
    yield* cluster.kill(yield* cluster.awaitLeader())
    yield* cluster.at(yield* cluster.awaitLeader()).Append({ text: "b" })
    for (const nodeId of cluster.nodeIds) if (!cluster.isUp(nodeId)) yield* cluster.start(nodeId)
    yield* cluster.at(yield* cluster.awaitLeader()).Append({ text: "c" })
    yield* cluster.advance("1 second")
    return cluster.trace().join("\n")
  }).pipe(Effect.scoped, Effect.provide(layerClock))

it.effect("the same seed gives the same trace, and another seed a different one", () =>
  Effect.gen(function* () {
    const [one, two, other] = [yield* run("17"), yield* run("17"), yield* run("18")]
    assert.strictEqual(one, two)
    assert.notStrictEqual(one, other)
  })
)

// The pauses between retries are random, and are drawn in the fiber of the test.
it.effect("the retries of `client` follow the seed too", () =>
  Effect.gen(function* () {
    const once = Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Journal, { size: 3, seed: "1" })
      cluster.network.isolate(yield* cluster.awaitLeader())
      yield* cluster.client.Append({ text: "a" })
      return cluster.trace()
    }).pipe(Effect.scoped, Effect.provide(layerClock))
    assert.deepStrictEqual(yield* once, yield* once)
  })
)

if (includesSlow)
  it.effect("the retries of a call that is not driven take no number from the unseeded `Random`", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Journal, { size: 3, seed: "1" })
      const leader = yield* cluster.awaitLeader()
      const journal = yield* cluster.connect(leader)
      cluster.network.isolate(leader)
      const unseeded = vi.spyOn(Math, "random")
      yield* Effect.addFinalizer(() => Effect.sync(() => unseeded.mockRestore()))
      const call = yield* Effect.forkChild(Effect.flip(journal.Append({ text: "a" })))
      yield* cluster.drive(Fiber.join(call), { within: "1 minute" })
      assert.strictEqual(unseeded.mock.calls.length, 0)
    }).pipe(Effect.scoped, Effect.provide(layerClock))
  )
