/**
 * Tests what a node notices if its database is not equal to the leader's.
 *
 * Only the leader runs a command's handler, which is called the _evaluation_. It logs the statements that
 * write, each with its number of changed rows and a checksum of them. Every node then _replays_ those
 * statements, and reports a _difference_ for each one whose result is not the leader's.
 *
 * There is no cluster here. A test makes two SQLite databases in memory that differ in one detail, evaluates
 * a command on one, and replays it on the other.
 */
import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { type Database, inMemory } from "../../../src/internal/sql/Database.ts"
import { evaluation } from "../../../src/internal/sql/Evaluation.ts"
import { evaluate, execute, replay, watch } from "../../support/Commands.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

/**
 * The table `source` has a single value, which most tests vary. The other tables are the targets of writes.
 */
const schema = `
  CREATE TABLE source (value); INSERT INTO source VALUES (1);
  CREATE TABLE t (id INTEGER PRIMARY KEY, a UNIQUE, b COLLATE NOCASE); INSERT INTO t VALUES (1, 1, 'x'), (2, 2, 'x');
  CREATE TABLE keyed (id PRIMARY KEY) WITHOUT ROWID; INSERT INTO keyed VALUES (1), (2);
  CREATE TABLE children (parent REFERENCES t ON DELETE CASCADE);
  CREATE TABLE links (parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)`

/**
 * Evaluates a command that runs these statements and ignores their errors. Returns its writes for the log.
 */
const record = (leader: Database, ...texts: ReadonlyArray<string>) =>
  evaluate(leader, {}, (sql) => ({ success: texts.map((text) => Result.try(() => sql.execute(text))) }))
    .writes!

/** Replays the writes of a command, and returns the description of each difference. */
const findDifferences = (database: Database, writes: Uint8Array) => {
  const found: Array<string> = []
  evaluation.replay(database, writes, ({ detail }) => found.push(detail))
  return found
}

/** Makes a database whose `source` has the value of this SQL expression, and then runs `moreSchema` on it. */
const withValue = (value: string, moreSchema = "") =>
  inMemory([schema, `UPDATE source SET value = ${value}`, moreSchema])

/** Reads that value. With it, the same statement can have a different effect on each database. */
const source = "(SELECT value FROM source)"

// The checksum must tell these pairs apart, although they are equal in some sense, or almost equal.
if (includesSlow)
  it.each([
    // The same number in another type.
    ["1", "1.0"],
    ["1", "'1'"],
    // Numbers that are equal in their low 32 bits, equal as floats, or differ only in the last bit.
    ["1", "4294967297"],
    ["9007199254740992", "9007199254740993"],
    ["0.3", "0.1 + 0.2"],
    // Different kinds of nothing.
    ["NULL", "''"],
    ["''", "x''"],
    // Texts that the column's collation treats as equal.
    ["'x'", "'X'"],
    // Values that differ only at their end: after a NUL, after a long prefix, and in a blob.
    ["'a' || char(0) || 'b'", "'a' || char(0) || 'c'"],
    ["hex(zeroblob(99)) || 'a'", "hex(zeroblob(99)) || 'b'"],
    ["x'00ff'", "x'00fe'"]
  ])("writing %s differs from writing %s", (onLeader, onFollower) => {
    for (const text of [`INSERT INTO t (b) VALUES (${source})`, `UPDATE t SET b = ${source}`]) {
      const writes = record(withValue(onLeader), text)
      expect(findDifferences(withValue(onLeader), writes)).toEqual([])
      expect(findDifferences(withValue(onFollower), writes)).toEqual([
        `the statement "${text}" wrote different rows or values than on the leader`
      ])
    }
  })

it.each(["DELETE FROM t", "DELETE FROM keyed", "UPDATE t SET b = 'y'", "UPDATE keyed SET id = 3"])(
  "%s differs if it finds a different row",
  (text) => {
    // Both databases change one row, so only the checksum can show that it is not the same one.
    const writes = record(withValue("1"), `${text} WHERE id = ${source}`)
    expect(findDifferences(withValue("2"), writes)).toHaveLength(1)
  }
)

it("a different value is noticed in the last of 1,000 columns, the most that a table may have", () => {
  const wide = `CREATE TABLE wide (${Array.from({ length: 1000 }, (_, index) => `c${index}`).join()})`
  const writes = record(withValue("1", wide), `INSERT INTO wide (c999) VALUES (${source})`)
  expect(findDifferences(withValue("2", wide), writes)).toHaveLength(1)
})

// `damage` changes only the follower's database. `finding` is a part of the difference that `text` then
// causes.
it.each([
  {
    what: "changes fewer rows",
    damage: "DELETE FROM t WHERE id = 2",
    text: "UPDATE t SET b = 1",
    finding: "changed 1 row here, but changed 2 rows"
  },
  {
    what: "cascades to more rows",
    damage: "INSERT INTO children VALUES (1)",
    text: "DELETE FROM t",
    finding: "different rows"
  },
  {
    what: "violates a constraint",
    damage: "UPDATE t SET a = 3 WHERE id = 1",
    text: "INSERT INTO t (a) VALUES (3)",
    finding: "violated a constraint here"
  },
  {
    what: "lacks the leader's violation",
    damage: "DELETE FROM t",
    text: "INSERT INTO t (a) VALUES (1)",
    finding: "violated a constraint on the leader"
  },
  {
    what: "fails with an error",
    damage: "UPDATE source SET value = '{'",
    text: `UPDATE t SET b = json(${source})`,
    finding: "failed (malformed JSON)"
  },
  {
    what: "cannot be prepared",
    damage: "ALTER TABLE keyed RENAME TO keyed2",
    text: "DELETE FROM keyed",
    finding: "no such table"
  },
  {
    what: "violates a deferred foreign key",
    damage: "DELETE FROM t",
    text: "INSERT INTO links VALUES (1)",
    finding: "deferred foreign key"
  }
])(
  "if a replayed statement $what, the follower reports that and keeps working",
  ({ damage, finding, text }) => {
    const writes = record(inMemory([schema]), text, "INSERT INTO source VALUES ('later')")
    const follower = inMemory([schema, damage])
    expect(findDifferences(follower, writes)).toEqual([expect.stringContaining(finding)])

    // The follower can still commit, and run a command of its own. That command finds the row of the second
    // statement, so the replay has continued after the difference.
    follower.commit()
    expect(execute(follower, "DELETE FROM source WHERE value = 'later' RETURNING value")).toEqual([
      { value: "later" }
    ])
  }
)

it("a full-text index that is out of date only on the follower causes a difference, and is not taken for a corrupt file", () => {
  const search = "CREATE VIRTUAL TABLE search USING fts5(b, content = t, content_rowid = id)"
  // Only the leader's index has the rows of `t`. SQLite reports the deletion of a missing row as corruption.
  const leader = inMemory([schema, search, "INSERT INTO search (search) VALUES ('rebuild')"])
  const follower = inMemory([schema, search])
  const writes = record(leader, "INSERT INTO search (search, rowid, b) VALUES ('delete', 1, 'x')")
  expect(findDifferences(follower, writes)).toEqual([
    expect.stringContaining("does not match its content table")
  ])
  // This would throw if the database had been found corrupt.
  follower.commit()
})

it("a difference makes a live query run again, even if it reads a table that the command does not write", () => {
  const follower = withValue("2")
  // `watch` runs a live query, and returns a function that tells whether it would have to run again.
  const hasChanged = watch(follower, () => follower.all`SELECT * FROM keyed`)
  findDifferences(follower, record(withValue("1"), `UPDATE t SET b = ${source}`))
  expect(hasChanged()).toBe(true)
})

it("if a difference ends the replay with an exception, the database can be neither read nor committed", () => {
  const follower = withValue("2")
  const writes = record(withValue("1"), `UPDATE t SET b = ${source}`)
  // `replay` throws at a difference, as a node does if its version of SQLite is not the leader's.
  expect(() => replay(follower, writes)).toThrow("different rows")
  expect(() => follower.all`SELECT * FROM t`).toThrow("different rows")
  expect(() => follower.commit()).toThrow("different rows")
})
