/**
 * Tests that nodes do not form a cluster if their state machines have different names, as when one of them
 * was started with the binary of another application. The nodes are real, and run in a test cluster.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"

/** The test machine `Journal` with another name. The test cluster reads only the `internals` of a class. */
const Renamed = {
  internals: { ...Journal.internals, machine: { ...Journal.internals.machine, name: "test/Renamed" } }
}

const seed = "refused"

it.effect("a bootstrap member with another state machine is refused, and no cluster is created", () =>
  // `onVirtualTime` provides a virtual clock, and random numbers from the seed.
  onVirtualTime(
    seed,
    Effect.gen(function* () {
      // The nodes must create the cluster themselves, which they do once all three have accepted each other.
      const options = { size: 3, seed, isCreated: false }
      const cluster = yield* TestCluster.make(Journal, options, (nodeId) =>
        nodeId === "n3" ? Renamed : Journal
      )
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(cluster.leaders(), [])

      // The status of n1 says whom it waits for, and why it has refused that node.
      const { missingBootstrapMembers, refusals } = yield* cluster.node(cluster.nodeIds[0]!).status
      assert.deepStrictEqual(missingBootstrapMembers, ["n3" as NodeId])
      assert.include(refusals[0]?.reason, "test/Journal")
      assert.include(refusals[0]?.reason, "test/Renamed")
    })
  )
)
