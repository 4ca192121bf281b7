import { assert, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"

it("a column named __proto__ is a field of its row like any other", () => {
  const sql = inMemory([])
  for (const row of [sql.get`SELECT NULL AS __proto__, 1 AS a`, sql.all`SELECT NULL AS __proto__, 1 AS a`[0]])
    assert.strictEqual(JSON.stringify(row), '{"__proto__":null,"a":1}')
})

it("after a migration has renamed a column, a statement that ran before returns the new name", () => {
  const sql = inMemory(["CREATE TABLE t (a INT); INSERT INTO t VALUES (1)"])
  assert.deepStrictEqual(sql.execute("SELECT * FROM t"), [{ a: 1 }])
  sql.migrate(["ALTER TABLE t RENAME a TO b"])
  assert.deepStrictEqual(sql.execute("SELECT * FROM t"), [{ b: 1 }])
})
