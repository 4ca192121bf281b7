/**
 * A cluster keeps serving under each kind of overload, recovers from it, and stays correct when other faults
 * come on top.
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

class Register extends StateMachine.Service<Register>()("test/Register", {
  state: Schema.String,
  initial: "",
  commands: {
    Set: { payload: { text: Schema.String }, apply: (_, { text }) => ({ state: text }) },
    SetLater: {
      payload: { text: Schema.String },
      apply: (state, { text }, meta) => (meta.schedule("Set", { text }, { after: 0 }), { state })
    }
  }
}) {}

/** Each command is unique, so the oracle can tell whether a refused one was applied. */
const run = (plan: Plan) =>
  Simulation.run(
    Register,
    {
      next: ({ client, count, rng }) =>
        rng.happens(0.4)
          ? (text: string) => text
          : { _tag: rng.happens(0.1) ? "SetLater" : "Set", text: `${client}.${count}` }
    },
    plan
  )

it.each(MildPlans.names)("a cluster makes progress with %s", (name) => {
  const { counters, failure } = run(MildPlans.planOf(name))
  assert.isUndefined(failure?.message)
  assert.isAbove(counters.committed, 0)
})

it("a cluster stays correct and recovers if it is overloaded among other faults", () => {
  for (let seed = 1; seed <= scaled(3); seed++) {
    const plan = DrawOverload.amongFaults(DrawPlan.draw(`${seed}`, { durationMillis: 4_000 }))
    assert.isUndefined(run(plan).failure, `seed ${seed}`)
  }
})

// The checks don't allow for these faults, so they look like faults of the code.
it.each([
  ["Stable leader", { _tag: "Stall", node: "leader" }],
  ["Catching up", { _tag: "Partition", groups: [["n1", "n2"], ["n3"]] }]
] as const)("the check %j notices %j", (property, fault) => {
  const { failure } = run({
    ...DrawPlan.faultFreePlan("1", { size: 3, durationMillis: 14_000, operationsPerSecond: 10 }),
    checksProgress: true,
    faults: [
      { atMillis: 1_000, forMillis: 0, fault: { _tag: "Transfer", to: "n1" } },
      { atMillis: 6_000, forMillis: 8_000, fault }
    ]
  })
  assert.strictEqual(failure?.property, property)
})
