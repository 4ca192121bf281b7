/** The same seed gives the same trace, byte for byte, and another seed a different one. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { layerClock } from "@effect-raft/testing/RaftTest"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as LinkFaults from "@effect-raft/testing/internal/network/LinkFaults"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"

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
