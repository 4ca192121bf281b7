/** A node whose copy of the machine differs from the others' is detected and stops. */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { clusterTestOf, virtually } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

let copies = 0

/** Each running copy has its own number, which is not replicated. */
const makeCopy = () => ({ copy: (copies += 1), sum: 0 })

const structure: StateMachine.Structure<ReturnType<typeof makeCopy>> = {
  snapshot: ({ sum }) => [new TextEncoder().encode(String(sum))],
  restore: () => {
    let digits = ""
    return {
      add: (chunk) => void (digits += new TextDecoder().decode(chunk)),
      finish: ({ copy }) => ({ copy, sum: Number(digits) })
    }
  }
}

/** Adds numbers; the third copy adds 8 instead of 7, as after a wrong change of the handler. */
class Sum extends StateMachine.Service<Sum>()("test/Sum", {
  state: structure,
  initial: makeCopy,
  commands: {
    Add: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (state, { by }) => {
        state.sum += by === 7 && state.copy === 3 ? 8 : by
        return { state, success: state.sum }
      }
    }
  }
}) {}

clusterTestOf(Sum)(
  "a node whose state differs from the majority's stops",
  { size: 3, isDeterministic: false },
  (cluster) =>
    Effect.gen(function* () {
      const wrong = cluster.nodeIds[2]!
      yield* cluster.expectFailure("StateDiverged", wrong)
      const addEverySecond = (by: number) =>
        Effect.andThen(cluster.at().Add({ by }), cluster.advance("1 second"))
      yield* Effect.repeat(addEverySecond(5), { times: 5 })
      for (const nodeId of cluster.nodeIds)
        assert.notStrictEqual((yield* cluster.node(nodeId).status).role, "Shutdown")

      yield* Effect.repeat(addEverySecond(7), { times: 3 })
      const { reason } = yield* cluster.drive(Effect.flip(cluster.node(wrong).failure))
      assert.strictEqual(specificOf(reason)._tag, "StateDiverged")
      yield* cluster.awaitLeader()
      const others = cluster.nodeIds.filter((nodeId) => nodeId !== wrong)
      for (const nodeId of others)
        assert.strictEqual(yield* cluster.drive(cluster.node(nodeId).read(({ sum }) => sum)), 58)
    })
)

/** Its state is equal on all nodes, and its replies are not. */
class Copy extends StateMachine.Service<Copy>()("test/Copy", {
  state: structure,
  initial: makeCopy,
  commands: {
    Add: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (state) => ({ state, success: state.copy })
    }
  }
}) {}

it.effect("a test cluster fails if two nodes reply differently to the same command", () =>
  Effect.gen(function* () {
    const program = Effect.gen(function* () {
      const cluster = yield* TestCluster.make(Copy, { size: 3, seed: "1" })
      yield* cluster.at().Add({ by: 1 })
      yield* cluster.advance("1 second")
    })
    const exit = yield* Effect.exit(virtually("1", program))
    assert.match(
      String(Exit.isFailure(exit) ? Cause.squash(exit.cause) : exit),
      /test\/Copy diverged at index \d+: the reply is \d on n\d and \d on n\d/
    )
  })
)
