/**
 * How the columns of a result become the fields of a row object. The tests use a database without a node.
 */
import { assert, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"

it("a column named __proto__ is a field of its row like any other", () => {
  const database = inMemory([])
  const fromGet = database.get`SELECT NULL AS __proto__, 1 AS a`
  const [fromAll] = database.all`SELECT NULL AS __proto__, 1 AS a`
  // We compare JSON, because in an object literal this name would set the prototype.
  for (const row of [fromGet, fromAll]) assert.strictEqual(JSON.stringify(row), '{"__proto__":null,"a":1}')
})

it("after a migration has renamed a column, a statement that ran before returns the new name", () => {
  const database = inMemory(["CREATE TABLE t (a INT); INSERT INTO t VALUES (1)"])
  assert.deepStrictEqual(database.execute("SELECT * FROM t"), [{ a: 1 }])
  database.migrate(["ALTER TABLE t RENAME a TO b"])
  assert.deepStrictEqual(database.execute("SELECT * FROM t"), [{ b: 1 }])
})
