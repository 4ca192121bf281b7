/**
 * Runs state machines that are not deterministic on test clusters of three nodes. Two mechanisms must notice:
 * the nodes' own comparison of their states, which stops the node that differs from the majority, and the
 * test cluster's comparison of the replies, which fails the test.
 */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { clusterTestOf, onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

/** How many states have been created in this file. The nodes of the first test get the numbers 1 to 3. */
let copies = 0

/**
 * Creates the initial state of one node. Its number `copy` differs on each node, so a handler that reads it
 * is not deterministic.
 */
const makeCopy = () => {
  copies += 1
  return { copy: copies, sum: 0 }
}

/** Saves only `sum`, so the nodes' different numbers don't count as different states. */
const structure: StateMachine.Structure<ReturnType<typeof makeCopy>> = {
  snapshot: ({ sum }) => [new TextEncoder().encode(String(sum))],
  restore: () => {
    let digits = ""
    return {
      add: (chunk) => {
        digits += new TextDecoder().decode(chunk)
      },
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
        const hitsBug = by === 7 && state.copy === 3
        state.sum += hitsBug ? 8 : by
        return { state, success: state.sum }
      }
    }
  }
}) {}

clusterTestOf(Sum)(
  "a node whose state differs from the majority's stops",
  // This turns off the test cluster's own comparison, so that the nodes have to find the difference.
  { size: 3, isDeterministic: false },
  (cluster) =>
    Effect.gen(function* () {
      const buggyNode = cluster.nodeIds[2]!
      yield* cluster.expectFailure("StateDiverged", buggyNode)
      const addAndWait = (by: number) => Effect.andThen(cluster.at().Add({ by }), cluster.advance("1 second"))

      // All nodes add 5 correctly, six times, and keep running.
      yield* Effect.repeat(addAndWait(5), { times: 5 })
      for (const nodeId of cluster.nodeIds)
        assert.notStrictEqual((yield* cluster.node(nodeId).status).role, "Shutdown")

      // The third node adds 7 wrongly, four times, and stops.
      yield* Effect.repeat(addAndWait(7), { times: 3 })
      const { reason } = yield* cluster.drive(Effect.flip(cluster.node(buggyNode).failure))
      assert.strictEqual(specificOf(reason)._tag, "StateDiverged")

      // The other two continue with the correct sum.
      yield* cluster.awaitLeader()
      const others = cluster.nodeIds.filter((nodeId) => nodeId !== buggyNode)
      for (const nodeId of others)
        assert.strictEqual(yield* cluster.drive(cluster.node(nodeId).read(({ sum }) => sum)), 6 * 5 + 4 * 7)
    })
)

/** Replies with the number of the node's copy, so the replies differ although the saved states are equal. */
class DifferentReplies extends StateMachine.Service<DifferentReplies>()("test/Copy", {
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
      const cluster = yield* TestCluster.make(DifferentReplies, { size: 3, seed: "1" })
      yield* cluster.at().Add({ by: 1 })
      yield* cluster.advance("1 second")
    })
    // `onVirtualTime` runs the program in virtual time, with the given seed.
    const exit = yield* Effect.exit(onVirtualTime("1", program))
    assert.match(
      String(Exit.isFailure(exit) ? Cause.squash(exit.cause) : exit),
      /test\/Copy diverged at index \d+: the reply is \d on n\d and \d on n\d/
    )
  })
)
