/**
 * A SQL machine keeps serving under overload. Its commands wait for the evaluator, and not for capacity in
 * the log.
 */
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"
import * as MildPlans from "../../../../tests/support/MildPlans.ts"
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

it.each<MildPlans.Name>(["a spike at the leader", "a spike at the followers, with sessions"])(
  "a SQL machine serves during %s",
  (name) => {
    const plan = MildPlans.planOf(name)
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
