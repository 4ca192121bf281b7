/**
 * The SQL machine of `cuts.power.test.ts`. Its keys are not unique, so `Find` shows what has happened to an
 * `Add` with a new key: it returns no value if the command was lost, and two values if it was applied twice.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

export class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: ["CREATE TABLE notes (key TEXT, value TEXT); CREATE INDEX by_key ON notes (key)"],
  commands: {
    Add: {
      payload: { key: Schema.String, value: Schema.String },
      apply: (sql, { key, value }) => {
        sql.run`INSERT INTO notes VALUES (${key}, ${value})`
      }
    }
  },
  queries: {
    Find: {
      payload: { key: Schema.String },
      success: Schema.Array(Schema.String),
      read: (sql, { key }) =>
        sql.all<{ value: string }>`SELECT value FROM notes WHERE key = ${key}`.map(({ value }) => value)
    }
  }
}) {}
