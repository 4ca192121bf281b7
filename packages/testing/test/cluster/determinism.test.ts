/**
 * Tests that a test cluster takes all its randomness from its seed, so that a failure can be reproduced.
 *
 * The nodes are real, and run `Journal`, a state machine that appends texts. Their network and disks are
 * simulated. A cluster's _trace_ has a line for each event, with its virtual time. Each run gets a new clock
 * from `layerClock`, so that its times begin at 0.
 */
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { layerClock } from "@effect-raft/testing/RaftTest"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/** Returns the trace of a run on a lossy network, in which the leader is killed and started again. */
const traceOfFailover = (seed: string) =>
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
    const first = yield* traceOfFailover("17")
    const repeated = yield* traceOfFailover("17")
    const withOtherSeed = yield* traceOfFailover("18")
    assert.strictEqual(first, repeated)
    assert.notStrictEqual(first, withOtherSeed)
  })
)

// The pauses between the retries of a call are random. They are drawn in the caller's fiber, which belongs to
// the test and not to a seeded node. The next two tests force retries by isolating the leader.
it.effect("the same seed gives the same trace when `client` has to retry a command", () =>
  Effect.gen(function* () {
    const traceWithRetries = Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Journal, { size: 3, seed: "1" })
      cluster.network.isolate(yield* cluster.awaitLeader())
      yield* cluster.client.Append({ text: "a" })
      return cluster.trace()
    }).pipe(Effect.scoped, Effect.provide(layerClock))
    assert.deepStrictEqual(yield* traceWithRetries, yield* traceWithRetries)
  })
)

if (includesSlow)
  it.effect("a call that retries in a fiber of its own never draws from `Math.random`", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Journal, { size: 3, seed: "1" })
      const leader = yield* cluster.awaitLeader()
      // Unlike `client`, these methods do not advance the clock themselves, and always use the same node.
      const journal = yield* cluster.connect(leader)
      cluster.network.isolate(leader)

      // Without a seed, Effect's `Random` falls back to `Math.random`.
      const mathRandom = vi.spyOn(Math, "random")
      yield* Effect.addFinalizer(() => Effect.sync(() => mathRandom.mockRestore()))

      // The call retries at the isolated node until it gives up.
      const call = yield* Effect.forkChild(Effect.flip(journal.Append({ text: "a" })))
      yield* cluster.drive(Fiber.join(call), { within: "1 minute" })
      assert.strictEqual(mathRandom.mock.calls.length, 0)
    }).pipe(Effect.scoped, Effect.provide(layerClock))
  )
