/**
 * Tests that a SQL machine starts, works and stops without waiting for any timer, so that a user's test does
 * not hang under `it.effect`, where the `TestClock` stands still (docs/decisions/still-clock.md). A node that
 * waited would make this test time out.
 *
 * The nodes are built from the in-memory transport and storage, without the helpers of
 * `@effect-raft/testing`.
 */
import { RaftStorage, RaftTransport } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer, Logger, Schema } from "effect"
import * as SqlMachine from "../src/SqlMachine.ts"

class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY)"],
  commands: {
    Add: {
      apply: (sql) => {
        sql.run`INSERT INTO notes DEFAULT VALUES`
      }
    }
  },
  queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT id FROM notes`.length } }
}) {}

it.effect.each([{ ids: ["n1"] }, { ids: ["n1", "n2", "n3"] }])(
  "the nodes $ids run their migrations, take commands and stop while the clock stands still",
  ({ ids }) =>
    Effect.gen(function* () {
      const members = Object.fromEntries(ids.map((id) => [id, id]))
      const nodes = yield* Effect.forEach(ids, (nodeId) =>
        Effect.map(Layer.build(Notes.layer({ nodeId, members })), Context.get(Notes))
      )
      // Each node adds one note, and then each must see them all.
      for (const notes of nodes.toReversed()) yield* notes.Add()
      for (const notes of nodes) assert.strictEqual(yield* notes.Count(), ids.length)
    }).pipe(
      Effect.scoped,
      Effect.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    ),
  60_000
)
