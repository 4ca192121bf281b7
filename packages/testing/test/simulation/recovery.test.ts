/**
 * Tests the simulator's recovery phase. After the faults of a run have ended, the simulator requires every
 * member to catch up. If a correct cluster needs an operator for that, the simulator must act as that
 * operator. Otherwise it would report a failure although the library has no bug.
 *
 * The nodes are real. The faults are written by hand, instead of being drawn from a seed.
 */
import { NodeId } from "@effect-raft/core/Identity"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as DrawPlan from "../../src/internal/simulation/DrawPlan.ts"
import type { ScheduledFault } from "../../src/internal/simulation/Plan.ts"
import * as Simulation from "../../src/internal/simulation/Simulation.ts"

/** Gives the simulated clients something to call. Its state doesn't matter. */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
}) {}

// A node that has its data corrects a wrong address by itself. But its peers refuse an empty node that is not
// at the member's address, until an operator moves the member back (see `moveEmptyMembersBack` in
// SimulatedCluster.ts).
it("a run recovers if a member is moved to a wrong address while its disk is being replaced", () => {
  const nodeId = NodeId.make("n2")
  const move = { _tag: "Move", nodeId, address: "memory:n2/elsewhere" } as const
  const faults: ReadonlyArray<ScheduledFault> = [
    // n2 is killed after one second, and restarts with an empty disk three seconds later.
    { atMillis: 1000, forMillis: 3000, fault: { _tag: "Wipe", nodes: [nodeId] } },
    // By now the other two nodes have a leader, even if n2 was leading.
    { atMillis: 3000, forMillis: 0, fault: { _tag: "ChangeMembership", change: move } }
  ]
  const plan = DrawPlan.faultFreePlan("moved", { size: 3, durationMillis: 5000, operationsPerSecond: 5 })
  const { counters, failure } = Simulation.run(
    Counter,
    { next: () => ({ _tag: "Add" }) },
    { ...plan, faults }
  )
  // The run would fail if n2 had not applied the whole log in the end.
  assert.isUndefined(failure)
  // The simulator skips a wipe that it considers unsafe, and the test would then prove nothing.
  assert.strictEqual(counters.wipedDisks, 1)
})
