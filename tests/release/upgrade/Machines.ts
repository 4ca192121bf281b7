/**
 * The application that `upgrade.e2e.test.ts` runs on a cluster with two releases of the library. Its
 * commands, timers and jobs can end in every possible way: with a reply, a declared error, an exception, a
 * denial or a full quota. `Outcomes.ts` causes each of these, and checks that all nodes still have the same
 * state.
 *
 * The earlier release runs this folder too, so it may use only public APIs that both releases have.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

class SoldOut extends Schema.TaggedError<SoldOut>()("SoldOut", { message: Schema.String }) {}

/** Their handlers are in `node.ts`: `Fail` always fails, and `Hang` never ends. */
const jobs = { Fail: { maxAttempts: 1 }, Hang: {} }

/**
 * What `Schedule` can schedule in both state machines: the command `Throw` as a timer, or one of the jobs.
 */
const ScheduledName = Schema.Literals(["Throw", "Fail", "Hang"])

// Two commands that both state machines share.
const Refuse = {
  error: SoldOut,
  apply: () => ({ error: new SoldOut({ message: "All seats are sold out" }) })
}
const Throw = {
  apply: (): never => {
    throw new Error("This handler has a bug")
  }
}

/** The in-memory state machine. Its state is the ticket of the last `Claim`. */
export class Memory extends StateMachine.Service<Memory>()("test/Memory", {
  state: Schema.Int,
  initial: 0,
  jobs,
  commands: {
    Refuse,
    Throw,
    /** Returns a reply of the given size, to reach the limits of idempotency keys. Web users may call it. */
    Reply: {
      payload: { bytes: Schema.Int },
      success: Schema.String,
      allow: () => true,
      apply: (state, { bytes }) => ({ state, success: "x".repeat(bytes) })
    },
    /** Schedules a timer or a job, which is due at once. */
    Schedule: {
      payload: { name: Schema.Literals([...ScheduledName.literals, "Multiply"]) },
      // This lets a test schedule `Multiply` while the state machine is over its quota.
      freesSpace: true,
      apply: (state, { name }, meta) => {
        meta.schedule(name, {})
        return { state }
      }
    },
    /** Schedules two timers. Over the quota, a timer may schedule only one, so this one then fails. */
    Multiply: {
      apply: (state, _, meta) => {
        for (const after of ["1 day", "2 days"] as const) meta.schedule("Refuse", {}, { after })
        return { state }
      }
    },
    /**
     * Causes a denial in the log. Concurrent calls with the same ticket all pass `allow` when they are
     * proposed, but when they are applied, only the first one does.
     */
    Claim: {
      payload: { ticket: Schema.Int },
      allow: (state, { ticket }) => state !== ticket,
      apply: (_, { ticket }) => ({ state: ticket })
    }
  }
}) {}

/** The SQL machine. `Reply` and `Schedule` work like those of `Memory`. */
export class Sql extends SqlMachine.Service<Sql>()("test/Sql", {
  migrations: ["CREATE TABLE files (id INTEGER PRIMARY KEY, content BLOB NOT NULL)"],
  jobs,
  commands: {
    Refuse,
    Throw,
    Reply: {
      payload: { bytes: Schema.Int },
      success: Schema.String,
      apply: (_, { bytes }) => ({ success: "x".repeat(bytes) })
    },
    Schedule: { payload: { name: ScheduledName }, apply: (_, { name }, meta) => meta.schedule(name, {}) },
    /** Adds 200 kB, so that a few calls fill the quota of 1 MB that `MixedCluster.ts` sets. */
    Grow: {
      apply: (sql) => {
        sql.run`INSERT INTO files (content) VALUES (zeroblob(200000))`
      }
    },
    Clear: {
      apply: (sql) => {
        sql.run`DELETE FROM files`
      }
    }
  }
}) {}

export const machines = [Memory, Sql, KvMachine] as const
