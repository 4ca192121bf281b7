/** The schedule of a `SqlMachine` changes together with its rows, or not at all. */
import { RaftNode } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

class Rows extends SqlMachine.Service<Rows>()("test/Rows", {
  migrations: ["CREATE TABLE rows (id INTEGER PRIMARY KEY)"],
  jobs: { Mail: { payload: { id: Schema.Int } } },
  commands: {
    /** Schedules before the insert, and after it with this delay. */
    Add: {
      payload: { id: Schema.Int, after: Schema.Int, catches: Schema.Boolean },
      apply: (sql, { after, catches, id }, meta) => {
        meta.schedule("Mail", { id })
        sql.run`INSERT INTO rows VALUES (${id})`
        const second = Result.try(() => meta.schedule("Mail", { id }, { after }))
        if (!catches) Result.getOrThrow(second)
      }
    }
  }
}) {}

const counts = Effect.all([
  Rows.Node.use((node) => node.read((sql) => sql.all`SELECT id FROM rows`.length)),
  RaftNode.RaftNode.use((node) => Effect.map(node.scheduled(), ({ length }) => length))
])

it.effect("a violated constraint and an invalid delay each undo both the rows and the items", () =>
  Effect.gen(function* () {
    const { Add } = yield* Rows
    yield* Add({ id: 1, after: 0, catches: false })
    const violated = yield* Effect.flip(Add({ id: 1, after: 0, catches: false }))
    const { message } = yield* Effect.flip(Add({ id: 2, after: -1, catches: false }))
    assert.strictEqual(violated._tag, "ConstraintViolated")
    assert.include(message, "after is -1")
    assert.deepEqual(yield* counts, [1, 2])
  }).pipe(Effect.provide(Rows.layerMemory))
)

it.effect("a handler that catches the exception of meta.schedule keeps its row and its other item", () =>
  Effect.gen(function* () {
    yield* (yield* Rows).Add({ id: 1, after: -1, catches: true })
    assert.deepEqual(yield* counts, [1, 1])
  }).pipe(Effect.provide(Rows.layerMemory))
)
