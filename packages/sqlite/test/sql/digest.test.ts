/** A digest of everything would take too long. */
import { expect, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const digestOf = (script: string) => Digest.compute(inMemory([script]).db)
const table = "CREATE TABLE t (a, b);"

it("a small state has one digest, whatever its pages and its position are, and a scrub leaves it alone", () => {
  const database = inMemory([
    `${table} INSERT INTO t VALUES (zeroblob(50000), 0); DELETE FROM t; INSERT INTO t VALUES (1, 2)`
  ])
  database.db.exec("CREATE TABLE raft_position (a); INSERT INTO raft_position VALUES (1)")
  Digest.scrub(database.db, () => expect.fail("it writes"))
  expect(Digest.compute(database.db)).toBe(digestOf(`${table} INSERT INTO t VALUES (1, 2)`))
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

if (includesSlow)
  it.each([
    ["sparse rowids", "(k INTEGER PRIMARY KEY, g, v)", "i * i"],
    ["text keys", "(k TEXT COLLATE NOCASE PRIMARY KEY, g, v) WITHOUT ROWID", "printf('user:%06d', i)"],
    ["blob keys", "(k BLOB PRIMARY KEY, g, v) WITHOUT ROWID", "CAST(printf('%06d', i) AS BLOB)"],
    ["a key of two columns", "(k, g, v, PRIMARY KEY (g, k DESC)) WITHOUT ROWID", "i + 0.5"]
  ])("of a large table with %s, one pass of the scrub covers each row", (_, columns, key) => {
    const { db } = inMemory([
      `CREATE TABLE a (v); INSERT INTO a VALUES (1); CREATE TABLE t ${columns}; CREATE TABLE z (v); INSERT INTO z VALUES (1);
     WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 7000) INSERT INTO t SELECT ${key}, i % 2, i FROM n`
    ])
    /** The digest at the end of a pass, which takes four steps, and after the first step of the next. */
    const digestsAfter = (change: string) => {
      db.exec(`SAVEPOINT change; ${change}`)
      const digests = [4, 1].map((steps) => {
        for (let step = 0; step < steps; step++) Digest.scrub(db, () => {})
        return Digest.compute(db)
      })
      db.exec("ROLLBACK TO change")
      return digests
    }
    const intact = digestsAfter("")
    expect(digestsAfter("")).toEqual(intact)
    // With rows at which slices end and begin.
    for (const row of [2000, 3002, 3999, 4000, 6000]) {
      const differs = digestsAfter(`UPDATE t SET v = 0 WHERE v = ${row}`).map(
        (digest, at) => digest !== intact[at]
      )
      expect(differs, `row ${row}`).toEqual([true, true])
    }
  })

it("the newest rows of a large table count at once, and a migration restarts the pass", () => {
  const large = `${table} WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 7000) INSERT INTO t SELECT i, 0 FROM n;`
  expect(digestOf(`${large} UPDATE t SET b = 1 WHERE a = 6999`)).not.toBe(digestOf(large))

  const database = inMemory([large])
  Digest.scrub(database.db, () => {})
  database.migrate([
    "CREATE TABLE u (a, b, PRIMARY KEY (b, a)) WITHOUT ROWID; INSERT INTO u SELECT * FROM t; DROP TABLE t; ALTER TABLE u RENAME TO t"
  ])
  Digest.scrub(database.db, () => {})
  const cursor = database.db.prepare("SELECT value FROM raft_scrub WHERE rowid > 2").all()
  expect(cursor.map(({ value }) => value)).toEqual(["t", 0, 2000])
})
