/**
 * A SQL machine keeps serving under overload. Its commands wait for the evaluator, and not for room in the
 * log.
 */
import * as DrawOverload from "@effect-raft/testing/internal/simulation/DrawOverload"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"

class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: ["CREATE TABLE notes (text TEXT)"],
  commands: {
    Add: {
      payload: { text: Schema.String },
      apply: (sql, { text }) => {
        sql.run`INSERT INTO notes VALUES (${text})`
      }
    }
  }
}) {}

it.each<DrawOverload.Scenario>(["a rush at the leader", "a rush at the followers, with sessions"])(
  "a SQL machine serves during %s, and is back to normal afterwards",
  (scenario) => {
    const plan = DrawOverload.withScenario(DrawPlan.faultFreePlan(scenario, { size: 3 }), scenario)
    const { counters, failure } = TestStopwatch.whileStopped(() =>
      Simulation.run(
        Notes,
        { next: ({ client, count }) => ({ _tag: "Add", text: `${client}.${count}` }) },
        plan
      )
    )
    assert.isUndefined(failure?.message)
    assert.isAbove(counters.committed, 0)
  }
)
