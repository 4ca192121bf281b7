/**
 * A SQL machine must keep serving under overload. It needs a test of its own, because its commands wait for
 * the leader to run their handlers, and not for capacity in the log.
 *
 * Each case is a fixed plan for the simulator (see `MildPlans`), in which callers send three times as many
 * commands as the handlers can run. The simulator reports a `failure` if the cluster serves them too poorly.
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
  "a SQL machine keeps serving during %s",
  (name) => {
    const plan = MildPlans.planOf(name)
    // The stopwatches that time SQL statements are stopped, so that the host's speed cannot change the run.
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
