/**
 * Checks what docs/guides/sql/import-a-database.md says about whole numbers, by running the same statements
 * in `node:sqlite` and in a SQL machine.
 */
import { SqlMachine } from "@effect-raft/sqlite"
import { assert, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { DatabaseSync } from "node:sqlite"

/** The table has the text that `node:sqlite` stores for the number 2, as the first test shows. */
const schema = "CREATE TABLE items (code TEXT); INSERT INTO items VALUES ('2.0')"

class Items extends SqlMachine.Service<Items>()("app/Items", {
  migrations: [schema],
  commands: { None: { apply: () => {} } },
  queries: {
    /** Runs a statement with the number 2 as its parameter, and returns its rows as JSON. */
    Select: {
      payload: { statement: Schema.String },
      success: Schema.String,
      read: (sql, { statement }) => JSON.stringify(sql.execute(statement, [2]))
    }
  }
}) {}

it("node:sqlite stores the number 2 in a TEXT column as 2.0", () => {
  const db = new DatabaseSync(":memory:")
  db.exec("CREATE TABLE items (code TEXT)")
  assert.strictEqual(db.prepare("INSERT INTO items VALUES (?) RETURNING code").get(2)?.["code"], "2.0")
  db.close()
})

it.effect.each([
  { expression: "7 / ?", inNode: 3.5, inMachine: 3 },
  { expression: "'order-' || ?", inNode: "order-2.0", inMachine: "order-2" },
  { expression: "7 / CAST(? AS REAL)", inNode: 3.5, inMachine: 3.5 },
  { expression: "(SELECT count(*) FROM items WHERE code = ?)", inNode: 1, inMachine: 0 }
])("with 2 bound, $expression is $inNode in node:sqlite, and $inMachine in a SQL machine", (expected) =>
  Effect.gen(function* () {
    const statement = `SELECT ${expected.expression} AS value`
    const db = new DatabaseSync(":memory:")
    db.exec(schema)
    assert.strictEqual(db.prepare(statement).get(2)?.["value"], expected.inNode)
    db.close()

    const items = yield* Items
    assert.strictEqual(yield* items.Select({ statement }), JSON.stringify([{ value: expected.inMachine }]))
  }).pipe(Effect.provide(Items.layerMemory))
)
