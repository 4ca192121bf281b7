/** A digest of everything would take too long. */
import { expect, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"

const digestOf = (script: string, index = 1) => Digest.at(inMemory([script]).db, index)
const table = "CREATE TABLE t (a, b);"

it("a small state has one digest, whatever its pages, its position and the index are", () => {
  const database = inMemory([
    `${table} INSERT INTO t VALUES (zeroblob(50000), 0); DELETE FROM t; INSERT INTO t VALUES (1, 2)`
  ])
  database.db.exec("CREATE TABLE raft_position (a); INSERT INTO raft_position VALUES (1)")
  expect(Digest.at(database.db, 99)).toBe(digestOf(`${table} INSERT INTO t VALUES (1, 2)`))
})

it("a generated column that fails for a row does not fail the digest", () => {
  const withRow = (text: string) =>
    digestOf(`${table} INSERT INTO t VALUES ('${text}', 0); ALTER TABLE t ADD c AS (a ->> 'x')`)
  expect(withRow("{")).not.toBe(withRow("["))
})

it("another value, type, rowid or schema changes the digest", () => {
  const rows = ["1, 2", "2, 1", "1.0, 2", "'1', 2", "x'31', 2", "x'32', 2", "NULL, 2", "'ab', ''", "'a', 'b'"]
  const scripts = [
    ...rows.map((row) => `INSERT INTO t VALUES (${row})`),
    "INSERT INTO t (rowid, a, b) VALUES (2, 1, 2)",
    "CREATE INDEX i ON t (a)",
    ""
  ]
  expect(new Set(scripts.map((script) => digestOf(table + script))).size).toBe(scripts.length)
})

it.each([
  ["sparse rowids", "(k INTEGER PRIMARY KEY, g, v)", "i * i"],
  ["text keys", "(k TEXT COLLATE NOCASE PRIMARY KEY, g, v) WITHOUT ROWID", "printf('user:%06d', i)"],
  ["blob keys", "(k BLOB PRIMARY KEY, g, v) WITHOUT ROWID", "CAST(printf('%06d', i) AS BLOB)"],
  ["a key of two columns", "(k, g, v, PRIMARY KEY (g, k DESC)) WITHOUT ROWID", "i + 0.5"]
])(
  "of a large table with %s each digest covers a slice, and some slice covers each row",
  (_, columns, key) => {
    // With 20 tables a slice has 100 rows.
    const others = Array.from({ length: 19 }, (_, n) => `CREATE TABLE other${n} (a);`).join("")
    const { db } = inMemory([
      `${others} CREATE TABLE t ${columns};
     WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 400) INSERT INTO t SELECT ${key}, i % 2, i FROM n`
    ])
    const digests = () => Array.from({ length: 32 }, (_, index) => Digest.at(db, 1000 * index))
    const before = digests()
    for (const row of [151, 251]) {
      db.exec(`SAVEPOINT change; UPDATE t SET v = 0 WHERE v = ${row}`)
      const differing = digests().filter((digest, at) => digest !== before[at]).length
      db.exec("ROLLBACK TO change")
      expect(differing).toBeGreaterThan(0)
      expect(differing).toBeLessThan(before.length)
    }
  }
)
