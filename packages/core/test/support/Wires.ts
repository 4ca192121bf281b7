/**
 * The state machine for the tests of a job that must start at most once, in memory and in SQL. `Send`
 * schedules the job `Wire`, which has `maxAttempts: 1`. Its `onFailure` command counts the failures, and the
 * query `Failures` returns that number.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

const jobs = { Wire: { maxAttempts: 1, onFailure: "CountFailure" } } as const
const payload = { afterMillis: Schema.Int }

class InSql extends SqlMachine.Service<InSql>()("test/Wires", {
  migrations: ["CREATE TABLE failures (a)"],
  jobs,
  commands: {
    Send: { payload, apply: (_, { afterMillis }, meta) => meta.schedule("Wire", {}, { after: afterMillis }) },
    CountFailure: {
      apply: (sql) => {
        sql.run`INSERT INTO failures VALUES (1)`
      }
    }
  },
  queries: { Failures: { success: Schema.Int, read: (sql) => sql.all`SELECT 1 FROM failures`.length } }
}) {}

class InMemory extends StateMachine.Service<InMemory>()("test/Wires", {
  state: Schema.Int,
  initial: 0,
  jobs,
  commands: {
    Send: {
      payload,
      apply: (state, { afterMillis }, meta) => {
        meta.schedule("Wire", {}, { after: afterMillis })
        return { state }
      }
    },
    CountFailure: { apply: (state) => ({ state: state + 1 }) }
  },
  queries: { Failures: { success: Schema.Int, read: (state) => state } }
}) {}

/** The tests use only the methods that both have. */
export const wires = { "in SQL": InSql, "in memory": InMemory as unknown as typeof InSql }
