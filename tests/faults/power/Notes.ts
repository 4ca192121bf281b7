/** A SQL machine whose keys are not unique, so that a command that is applied twice leaves two rows. */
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
