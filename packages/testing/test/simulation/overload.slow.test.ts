/**
 * A cluster keeps serving under each kind of overload, recovers from it, and stays correct when other faults
 * come on top.
 */
import * as DrawOverload from "@effect-raft/testing/internal/simulation/DrawOverload"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Counters } from "@effect-raft/testing/internal/simulation/Coverage"
import type { Plan } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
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

const drawScenario = (scenario: DrawOverload.Scenario, seed: number) =>
  DrawOverload.withScenario(DrawPlan.faultFreePlan(`${scenario} ${seed}`, { size: 3 }), scenario)

/** What must have happened, or else the scenario has tested nothing. */
const coverageOf = (scenario: DrawOverload.Scenario): ReadonlyArray<keyof Counters> => {
  switch (scenario) {
    case "pauses of all nodes":
      return ["commonPauses"]
    case "pauses of the leader":
      return ["pauses", "depositions", "leaseReads"]
    case "slow disks":
      return ["slowDisks", "rushCallsAnswered"]
    case "a slow follower":
      return ["slowHandlers", "fullFollowers"]
    default:
      return [
        "slowHandlers",
        "rushCallsAnswered",
        "rushCallsAbandoned",
        ...(scenario.includes("rush at") ? ["renewals" as const] : [])
      ]
  }
}

it.each(DrawOverload.scenarios)(
  "a cluster serves during %s, and is back to normal afterwards",
  (scenario) => {
    for (let seed = 1; seed <= scaled(1); seed++) {
      const { counters, failure } = run(drawScenario(scenario, seed))
      assert.isUndefined(failure, `seed ${seed}`)
      for (const name of coverageOf(scenario)) assert.isAbove(counters[name], 0, `${name} with seed ${seed}`)
    }
  }
)

it("a cluster stays correct and recovers if it is overloaded among other faults", () => {
  for (let seed = 1; seed <= scaled(3); seed++) {
    const plan = DrawOverload.amongFaults(DrawPlan.draw(`${seed}`, { durationMillis: 4_000 }))
    assert.isUndefined(run(plan).failure, `seed ${seed}`)
  }
})

it.each([
  [{ _tag: "NoElection" }, "the term rose"],
  [{ _tag: "Goodput", perSecond: 5 }, "0 commands were answered"],
  [{ _tag: "NormalService", withinMillis: 400 }, "no call began|expected an answer within"]
] as const)("a cluster that is down for a while misses the expectation %j", (expectation, message) => {
  const { failure } = run({
    ...DrawPlan.faultFreePlan("1", { size: 3, durationMillis: 3_000, operationsPerSecond: 10 }),
    faults: [{ atMillis: 1_000, forMillis: 1_000, fault: { _tag: "Blackout" } }],
    expectations: [
      { atMillis: 1_001, forMillis: expectation._tag === "NoElection" ? 3_000 : 990, expectation }
    ]
  })
  assert.strictEqual(failure?.property, "Recovery")
  assert.match(failure!.message, new RegExp(message))
})
