import { Effect, Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Notes as Deployed } from "./deployed/Notes.ts"

class Notes extends SqlMachine.Service<Notes>()("app/Notes", {
  migrations: ["CREATE TABLE notes (text TEXT)", "ALTER TABLE notes ADD author TEXT"],
  commands: {
    Add: {
      payload: { text: Schema.String, author: Schema.optional(Schema.String) },
      apply: (sql, { author, text }) => {
        sql.run`INSERT INTO notes (text, author) VALUES (${text.trim()}, ${author ?? null})`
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

it.effect("each release runs the other's timers, and a rollback keeps the authors", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Notes, { startWith: Deployed })
    yield* cluster.remote(Deployed, yield* cluster.awaitLeader()).AddLater({ text: "old timer" })

    // Roll out the new release, and let the old release's timer come due.
    for (const id of cluster.nodeIds) yield* cluster.deploy(id, Notes)
    yield* cluster.advance("2 minutes")
    yield* cluster.client(Notes).Add({ text: "new", author: "ann" })
    yield* cluster.client(Notes).AddLater({ text: "new timer" })

    // Roll back, and let the new release's timer come due.
    for (const id of cluster.nodeIds) yield* cluster.deploy(id, Deployed)
    yield* cluster.advance("2 minutes")

    const sql = cluster.stateOf(Deployed, yield* cluster.awaitLeader())
    assert.deepEqual(sql.all`SELECT text, author FROM notes`, [
      { text: "old timer", author: null },
      { text: "new", author: "ann" },
      { text: "new timer", author: null }
    ])
  })
)
