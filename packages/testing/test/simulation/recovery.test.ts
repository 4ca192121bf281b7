/**
 * After the faults have ended, the simulator does what an operator would have to do, and raises no false
 * alarm.
 */
import { NodeId } from "@effect-raft/core/Identity"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as DrawPlan from "../../src/internal/simulation/DrawPlan.ts"
import type { ScheduledFault } from "../../src/internal/simulation/Plan.ts"
import * as Simulation from "../../src/internal/simulation/Simulation.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
}) {}

it("a member that was moved while its node was getting an empty disk joins again", () => {
  const nodeId = NodeId.make("n2")
  const move = { _tag: "Move", nodeId, address: "memory:n2/elsewhere" } as const
  const faults: ReadonlyArray<ScheduledFault> = [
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
  assert.isUndefined(failure)
  assert.strictEqual(counters.wipedDisks, 1)
})
