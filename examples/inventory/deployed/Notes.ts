/** A copy of the release that runs in production. Only the test of the next release imports it. */
import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"

export class Notes extends SqlMachine.Service<Notes>()("app/Notes", {
  migrations: ["CREATE TABLE notes (text TEXT)"],
  commands: {
    Add: {
      payload: { text: Schema.String },
      apply: (sql, { text }) => {
        sql.run`INSERT INTO notes (text) VALUES (${text})`
      }
    },
    AddLater: {
      payload: { text: Schema.String },
      apply: (_, { text }, meta) => {
        meta.schedule("Add", { text }, { after: "1 minute" })
      }
    }
  }
}) {}
