/** What a replay notices when its database is not the one on which the command was evaluated. */
import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { type Database, inMemory } from "../../../src/internal/sql/Database.ts"
import { evaluation } from "../../../src/internal/sql/Evaluation.ts"
import { evaluate, execute, replay, watch } from "../../support/Commands.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const schema = `
  CREATE TABLE source (value); INSERT INTO source VALUES (1);
  CREATE TABLE t (id INTEGER PRIMARY KEY, a UNIQUE, b COLLATE NOCASE); INSERT INTO t VALUES (1, 1, 'x'), (2, 2, 'x');
  CREATE TABLE keyed (id PRIMARY KEY) WITHOUT ROWID; INSERT INTO keyed VALUES (1), (2);
  CREATE TABLE children (parent REFERENCES t ON DELETE CASCADE);
  CREATE TABLE links (parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)`

const record = (leader: Database, ...texts: ReadonlyArray<string>) =>
  evaluate(leader, {}, (sql) => ({ success: texts.map((text) => Result.try(() => sql.execute(text))) }))
    .writes!

const findDifferences = (database: Database, writes: Uint8Array) => {
  const found: Array<string> = []
  evaluation.replay(database, writes, ({ detail }) => found.push(detail))
  return found
}

const withValue = (value: string, more = "") => inMemory([schema, `UPDATE source SET value = ${value}`, more])
const source = "(SELECT value FROM source)"

if (includesSlow)
  it.each([
    ["1", "1.0"],
    ["1", "'1'"],
    ["1", "4294967297"],
    ["9007199254740992", "9007199254740993"],
    ["0.3", "0.1 + 0.2"],
    ["NULL", "''"],
    ["''", "x''"],
    ["'x'", "'X'"],
    ["'a' || char(0) || 'b'", "'a' || char(0) || 'c'"],
    ["hex(zeroblob(99)) || 'a'", "hex(zeroblob(99)) || 'b'"],
    ["x'00ff'", "x'00fe'"]
  ])("writing %s differs from writing %s", (one, other) => {
    for (const text of [`INSERT INTO t (b) VALUES (${source})`, `UPDATE t SET b = ${source}`]) {
      const writes = record(withValue(one), text)
      expect(findDifferences(withValue(one), writes)).toEqual([])
      expect(findDifferences(withValue(other), writes)).toEqual([
        `the statement "${text}" wrote different rows or values than on the leader`
      ])
    }
  })

it.each(["DELETE FROM t", "DELETE FROM keyed", "UPDATE t SET b = 'y'", "UPDATE keyed SET id = 3"])(
  "%s differs if it finds a different row",
  (text) =>
    expect(
      findDifferences(withValue("2"), record(withValue("1"), `${text} WHERE id = ${source}`))
    ).toHaveLength(1)
)

it("the last column of the widest table counts", () => {
  const wide = `CREATE TABLE wide (${Array.from({ length: 1000 }, (_, at) => `c${at}`).join()})`
  const writes = record(withValue("1", wide), `INSERT INTO wide (c999) VALUES (${source})`)
  expect(findDifferences(withValue("2", wide), writes)).toHaveLength(1)
})

it.each([
  ["a count", "DELETE FROM t WHERE id = 2", "UPDATE t SET b = 1", "changed 1 row here, but changed 2 rows"],
  ["a cascade", "INSERT INTO children VALUES (1)", "DELETE FROM t", "different rows"],
  [
    "a violation",
    "UPDATE t SET a = 3 WHERE id = 1",
    "INSERT INTO t (a) VALUES (3)",
    "violated a constraint here"
  ],
  ["no violation", "DELETE FROM t", "INSERT INTO t (a) VALUES (1)", "violated a constraint on the leader"],
  [
    "an error",
    "UPDATE source SET value = '{'",
    `UPDATE t SET b = json(${source})`,
    "failed (malformed JSON)"
  ],
  ["a compilation", "ALTER TABLE keyed RENAME TO keyed2", "DELETE FROM keyed", "no such table"],
  ["a deferred foreign key", "DELETE FROM t", "INSERT INTO links VALUES (1)", "deferred foreign key"]
])("after %s that differs, the node continues, commits and evaluates", (_, damage, text, finding) => {
  const writes = record(inMemory([schema]), text, "INSERT INTO source VALUES ('later')")
  const follower = inMemory([schema, damage])
  expect(findDifferences(follower, writes)).toEqual([expect.stringContaining(finding)])
  follower.commit()
  expect(execute(follower, "DELETE FROM source WHERE value = 'later' RETURNING value")).toEqual([
    { value: "later" }
  ])
})

it("a full-text index that does not match its content table only here is a difference, not damage", () => {
  const search = "CREATE VIRTUAL TABLE search USING fts5(b, content = t, content_rowid = id)"
  const leader = inMemory([schema, search, "INSERT INTO search (search) VALUES ('rebuild')"])
  const follower = inMemory([schema, search])
  const writes = record(leader, "INSERT INTO search (search, rowid, b) VALUES ('delete', 1, 'x')")
  expect(findDifferences(follower, writes)).toEqual([
    expect.stringContaining("does not match its content table")
  ])
  follower.commit()
})

it("a difference makes all live queries run again", () => {
  const follower = withValue("2")
  const hasChanged = watch(follower, () => follower.all`SELECT * FROM keyed`)
  findDifferences(follower, record(withValue("1"), `UPDATE t SET b = ${source}`))
  expect(hasChanged()).toBe(true)
})

it("a node that stops at a difference can neither read nor commit its result", () => {
  const follower = withValue("2")
  const writes = record(withValue("1"), `UPDATE t SET b = ${source}`)
  for (const use of [
    () => replay(follower, writes),
    () => follower.all`SELECT * FROM t`,
    () => follower.commit()
  ])
    expect(use).toThrow("different rows")
})
