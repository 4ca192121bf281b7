/**
 * Tests that a cluster keeps serving under each kind of overload, recovers from it, and stays correct if
 * other faults occur at the same time. The nodes are real, and run in the simulator on virtual time.
 *
 * A _plan_ describes one simulated run: its cluster, network, clients and faults. The simulator makes the
 * checks itself, and returns the first violation as `failure`. If a plan has `checksProgress`, it also checks
 * that the cluster stays useful, and not only correct (see ProgressChecks.ts).
 */
import * as DrawOverload from "@effect-raft/testing/internal/simulation/DrawOverload"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as MildPlans from "../../../../tests/support/MildPlans.ts"
import { scaled } from "../../../../tools/vitest/Scale.ts"

/** Holds one text. `SetLater` sets it through a timer, so that timers also run under overload. */
class Register extends StateMachine.Service<Register>()("test/Register", {
  state: Schema.String,
  initial: "",
  commands: {
    Set: { payload: { text: Schema.String }, apply: (_, { text }) => ({ state: text }) },
    SetLater: {
      payload: { text: Schema.String },
      apply: (state, { text }, meta) => {
        meta.schedule("Set", { text }, { after: 0 })
        return { state }
      }
    }
  }
}) {}

/**
 * Runs a plan whose clients read in 40 % of their calls, and write otherwise. Each command is unique, so the
 * simulator can tell whether a refused one was applied.
 */
const runPlan = (plan: Plan) =>
  Simulation.run(
    Register,
    {
      next: ({ client, count, rng }) => {
        // A request that is a function is a read of the state.
        if (rng.happens(0.4)) return (text: string) => text
        return { _tag: rng.happens(0.1) ? "SetLater" : "Set", text: `${client}.${count}` }
      }
    },
    plan
  )

// Each of these fixed plans has one kind of overload, and sets `checksProgress`.
it.each(MildPlans.names)("a cluster makes progress with %s", (name) => {
  const { counters, failure } = runPlan(MildPlans.planOf(name))
  assert.isUndefined(failure?.message)
  assert.isAbove(counters.committed, 0)
})

it("a cluster stays correct and recovers if it is overloaded while it has other faults", () => {
  for (let seed = 1; seed <= scaled(3); seed++) {
    const withRandomFaults = DrawPlan.draw(`${seed}`, { durationMillis: 4_000 })
    const withOverloadToo = DrawOverload.amongFaults(withRandomFaults)
    assert.isUndefined(runPlan(withOverloadToo).failure, `seed ${seed}`)
  }
})

// These cases show that the progress checks can fail. The checks don't accept a stall or a partition as an
// excuse, so they take its effect for a bug of the library.
it.each([
  ["Stable leader", "a stalled leader is replaced", { _tag: "Stall", node: "leader" }],
  [
    "Catching up",
    "a partition keeps a follower behind",
    { _tag: "Partition", groups: [["n1", "n2"], ["n3"]] }
  ]
] as const)("the progress check %j fails the run if %s", (property, _situation, fault) => {
  const { failure } = runPlan({
    ...DrawPlan.faultFreePlan("1", { size: 3, durationMillis: 14_000, operationsPerSecond: 10 }),
    checksProgress: true,
    faults: [
      // Make n1 the leader, so that n3 is a follower.
      { atMillis: 1_000, forMillis: 0, fault: { _tag: "Transfer", to: "n1" } },
      // The fault begins long after that election, and lasts until the end of the run.
      { atMillis: 6_000, forMillis: 8_000, fault }
    ]
  })
  assert.strictEqual(failure?.property, property)
})
