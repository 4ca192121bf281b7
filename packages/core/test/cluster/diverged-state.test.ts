/** A node whose copy of the machine differs from the others' is detected and stops. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Machine from "../fixtures/MachineClass.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { clusterTestOf, virtually } from "./ClusterTest.ts"

let copies = 0

/** Adds numbers; the third copy adds 8 instead of 7, as after a wrong change of the handler. */
class Sum extends Machine.Service("test/Sum", {
  command: Schema.Natural,
  reply: Schema.Natural,
  make: () => {
    copies += 1
    const seven = copies === 3 ? 8 : 7
    let sum = 0
    return {
      apply: (by) => (sum += by === 7 ? seven : by),
      view: () => sum,
      snapshot: () => [new TextEncoder().encode(String(sum))],
      restore: () => Machine.restoration((bytes) => void (sum = Number(new TextDecoder().decode(bytes))))
    }
  }
}) {}

clusterTestOf(Sum)(
  "a node whose state differs from the majority's stops",
  { size: 3, isDeterministic: false },
  (cluster) =>
    Effect.gen(function* () {
      const wrong = cluster.nodeIds[2]!
      const addEverySecond = (by: number) => Effect.andThen(cluster.propose(by), cluster.advance("1 second"))
      yield* Effect.repeat(addEverySecond(5), { times: 5 })
      for (const nodeId of cluster.nodeIds)
        assert.notStrictEqual((yield* cluster.raft(nodeId).status).role, "Shutdown")

      yield* Effect.repeat(addEverySecond(7), { times: 3 })
      const { reason } = yield* cluster.drive(Effect.flip(cluster.raft(wrong).failure))
      assert.strictEqual(reason._tag, "StateDiverged")
      yield* cluster.awaitLeader()
      const others = cluster.nodeIds.filter((nodeId) => nodeId !== wrong)
      for (const nodeId of others)
        assert.strictEqual(yield* cluster.drive(cluster.raft(nodeId).read((sum) => sum)), 58)
    })
)

/** Its state is equal on all nodes, and its replies are not. */
class Copy extends Machine.Service("test/Copy", {
  command: Schema.Natural,
  reply: Schema.Natural,
  make: () => {
    const copy = (copies += 1)
    return {
      apply: () => copy,
      view: () => undefined,
      snapshot: () => [new Uint8Array()],
      restore: () => Machine.restoration(() => undefined)
    }
  }
}) {}

it.effect("a test cluster fails if two nodes reply differently to the same command", () =>
  Effect.gen(function* () {
    const program = Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Copy, { size: 3, seed: "1" })
      yield* cluster.propose(1)
      yield* cluster.advance("1 second")
    })
    const exit = yield* Effect.exit(virtually("1", program))
    assert.match(
      String(Exit.isFailure(exit) ? Cause.squash(exit.cause) : exit),
      /test\/Copy diverged at index \d+: the reply is \d on n\d and \d on n\d/
    )
  })
)
