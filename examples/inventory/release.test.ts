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
    }
  }
}) {}

it.effect("after a rollback, the authors are kept and the old release can still add notes", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Notes, { startWith: Deployed })

    // Roll out the new release.
    for (const id of cluster.nodeIds) yield* cluster.deploy(id, Notes)
    yield* cluster.client(Notes).Add({ text: "new", author: "ann" })

    // Roll back.
    for (const id of cluster.nodeIds) yield* cluster.deploy(id, Deployed)
    const leader = yield* cluster.awaitLeader()
    yield* cluster.remote(Deployed, leader).Add({ text: "old" })

    const sql = cluster.stateOf(Deployed, leader)
    assert.deepEqual(sql.all`SELECT author FROM notes`, [{ author: "ann" }, { author: null }])
  })
)
