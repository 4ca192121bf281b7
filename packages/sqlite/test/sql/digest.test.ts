/**
 * Tests the _digest_ of a database, the hash with which nodes check that their states are equal. The
 * databases are real and in memory.
 *
 * Hashing all of a large database at once would take too long. So the digest itself reads only the first and
 * the last rows, and the others are _scrubbed_: each call of `Digest.scrub` adds the next _slice_ of 2,000
 * rows to a running hash, which is stored in the table `raft_scrub` and is part of the digest. A _pass_ of
 * the scrub goes through all tables once.
 */
import { expect, it } from "@effect/vitest"
import type { DatabaseSync } from "node:sqlite"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Digest from "../../src/internal/sql/Digest.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/** The digest of a new database that has run this script. */
const digestOf = (script: string) => Digest.compute(inMemory([script]).db)
/** Hashes the next slice. The callback is for opening a transaction, which these tests don't need. */
const scrubOneSlice = (db: DatabaseSync) => Digest.scrub(db, () => {})

const createTable = "CREATE TABLE t (a, b);"
/**
 * Put before a statement, it provides the table `n`, whose column `i` counts to 7,000. That makes four
 * slices.
 */
const withNumbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 7000)"
const slicesPerPass = 4
const createLargeTable = `${createTable} ${withNumbers} INSERT INTO t SELECT i, 0 FROM n;`

it("the digest of a small database ignores free pages and the log position, and a scrub writes nothing to it", () => {
  // The deleted blob leaves free pages behind.
  const database = inMemory([
    `${createTable} INSERT INTO t VALUES (zeroblob(50000), 0); DELETE FROM t; INSERT INTO t VALUES (1, 2)`
  ])
  // In a file, this table says up to which log entry the node has applied the log.
  database.db.exec("CREATE TABLE raft_position (a); INSERT INTO raft_position VALUES (1)")
  Digest.scrub(database.db, () => expect.fail("the scrub is about to write"))
  expect(Digest.compute(database.db)).toBe(digestOf(`${createTable} INSERT INTO t VALUES (1, 2)`))
})

it("a row is hashed even if its generated column cannot be computed", () => {
  // Both texts are malformed JSON, so reading the column `c` would throw.
  const digestWithRow = (text: string) =>
    digestOf(`${createTable} INSERT INTO t VALUES ('${text}', 0); ALTER TABLE t ADD c AS (a ->> 'x')`)
  expect(digestWithRow("{")).not.toBe(digestWithRow("["))
})

it("another value, type, rowid or schema changes the digest", () => {
  const rows = ["1, 2", "2, 1", "1.0, 2", "'1', 2", "x'31', 2", "x'32', 2", "NULL, 2", "'ab', ''", "'a', 'b'"]
  const scripts = [
    ...rows.map((row) => `INSERT INTO t VALUES (${row})`),
    "INSERT INTO t (rowid, a, b) VALUES (2, 1, 2)",
    "CREATE INDEX i ON t (a)",
    ""
  ]
  const distinctDigests = new Set(scripts.map((script) => digestOf(createTable + script)))
  expect(distinctDigests.size).toBe(scripts.length)
})

if (includesSlow)
  it.each([
    ["sparse rowids", "(k INTEGER PRIMARY KEY, g, v)", "i * i"],
    ["text keys", "(k TEXT COLLATE NOCASE PRIMARY KEY, g, v) WITHOUT ROWID", "printf('user:%06d', i)"],
    ["blob keys", "(k BLOB PRIMARY KEY, g, v) WITHOUT ROWID", "CAST(printf('%06d', i) AS BLOB)"],
    ["a key of two columns", "(k, g, v, PRIMARY KEY (g, k DESC)) WITHOUT ROWID", "i + 0.5"]
  ])(
    "in a large table with %s, a changed row alters the digest after one pass of the scrub",
    (_, columns, keyExpression) => {
      // The large table `t` lies between two tables of one row, so a pass also has to go from table to table.
      // Its column `v` numbers the rows.
      const { db } = inMemory([
        `CREATE TABLE a (v); INSERT INTO a VALUES (1); CREATE TABLE t ${columns}; CREATE TABLE z (v); INSERT INTO z VALUES (1);
     ${withNumbers} INSERT INTO t SELECT ${keyExpression}, i % 2, i FROM n`
      ])
      /** Makes a change, takes two digests while it scrubs, and then undoes both the change and the scrub. */
      const digestsAfter = (change: string) => {
        db.exec(`SAVEPOINT change; ${change}`)
        for (let slice = 0; slice < slicesPerPass; slice++) scrubOneSlice(db)
        const atEndOfPass = Digest.compute(db)
        scrubOneSlice(db)
        const inNextPass = Digest.compute(db)
        db.exec("ROLLBACK TO change")
        return { atEndOfPass, inNextPass }
      }
      const unchanged = digestsAfter("")
      expect(digestsAfter("")).toEqual(unchanged)

      // A wrong cursor would skip rows at the edge of a slice. The row of table `a` comes first, so slices
      // begin at the rows 2000, 4000 and 6000, and one ends at 3999. In the order of the key of two columns,
      // the second slice begins at row 3002.
      for (const row of [2000, 3002, 3999, 4000, 6000]) {
        const changed = digestsAfter(`UPDATE t SET v = 0 WHERE v = ${row}`)
        expect(changed.atEndOfPass, `row ${row}`).not.toBe(unchanged.atEndOfPass)
        expect(changed.inNextPass, `row ${row}`).not.toBe(unchanged.inNextPass)
      }
    }
  )

it("a change to one of the newest rows of a large table alters the digest without a scrub", () => {
  const changed = digestOf(`${createLargeTable} UPDATE t SET b = 1 WHERE a = 6999`)
  expect(changed).not.toBe(digestOf(createLargeTable))
})

it("after a migration, the scrub starts its pass again at the first row", () => {
  const database = inMemory([createLargeTable])
  scrubOneSlice(database.db)
  // The table gets the key (b, a), so the scrub's cursor, which is a rowid, would no longer fit it.
  database.migrate([
    "CREATE TABLE u (a, b, PRIMARY KEY (b, a)) WITHOUT ROWID; INSERT INTO u SELECT * FROM t; DROP TABLE t; ALTER TABLE u RENAME TO t"
  ])
  scrubOneSlice(database.db)

  // The first two rows of `raft_scrub` are hashes. The others are the cursor: a table, and the key of the
  // last hashed row. Here that is the end of the first slice, and not of the second.
  const cursor = database.db.prepare("SELECT value FROM raft_scrub WHERE rowid > 2").all()
  expect(cursor.map(({ value }) => value)).toEqual(["t", 0, 2000])
})
