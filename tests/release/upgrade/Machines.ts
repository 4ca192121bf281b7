/**
 * An application whose commands end in every possible way. The earlier release runs this folder too, so it
 * may use only public APIs that both releases have.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

class SoldOut extends Schema.TaggedError<SoldOut>()("SoldOut", { message: Schema.String }) {}

const jobs = { Fail: { maxAttempts: 1 }, Hang: {} }
const Item = Schema.Literals(["Throw", "Fail", "Hang"])

const Refuse = {
  error: SoldOut,
  apply: () => ({ error: new SoldOut({ message: "All seats are sold out" }) })
}
const Throw = {
  apply: (): never => {
    throw new Error("This handler has a bug")
  }
}

export class Memory extends StateMachine.Service<Memory>()("test/Memory", {
  state: Schema.Int,
  initial: 0,
  jobs,
  commands: {
    Refuse,
    Throw,
    Reply: {
      payload: { bytes: Schema.Int },
      success: Schema.String,
      allow: () => true,
      apply: (state, { bytes }) => ({ state, success: "x".repeat(bytes) })
    },
    Schedule: {
      payload: { name: Schema.Literals([...Item.literals, "Multiply"]) },
      freesSpace: true,
      apply: (state, { name }, meta) => {
        meta.schedule(name, {})
        return { state }
      }
    },
    /** Over the quota, a timer may not schedule several others. */
    Multiply: {
      apply: (state, _, meta) => {
        for (const after of ["1 day", "2 days"] as const) meta.schedule("Refuse", {}, { after })
        return { state }
      }
    },
    /** Concurrent calls with one ticket all get into the log, where only the first is allowed. */
    Claim: {
      payload: { ticket: Schema.Int },
      allow: (state, { ticket }) => state !== ticket,
      apply: (_, { ticket }) => ({ state: ticket })
    }
  }
}) {}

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
    Schedule: { payload: { name: Item }, apply: (_, { name }, meta) => meta.schedule(name, {}) },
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
