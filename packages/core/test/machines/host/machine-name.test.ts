/** Members whose binaries run state machines with different names. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"

/** `Journal` with another name. */
const Renamed = {
  internals: { ...Journal.internals, machine: { ...Journal.internals.machine, name: "test/Renamed" } }
}

it.effect("a bootstrap member with another state machine is refused, and no cluster is created", () =>
  virtually(
    "refused",
    Effect.gen(function* () {
      const options = { size: 3, seed: "refused", isCreated: false }
      const cluster = yield* TestCluster.make(Journal, options, (nodeId) =>
        nodeId === "n3" ? Renamed : Journal
      )
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [])
      const { missingBootstrapMembers, refusals } = yield* cluster.node(cluster.nodeIds[0]!).status
      assert.deepStrictEqual(missingBootstrapMembers, ["n3" as NodeId])
      assert.include(refusals[0]?.reason, "test/Journal")
      assert.include(refusals[0]?.reason, "test/Renamed")
    })
  )
)
