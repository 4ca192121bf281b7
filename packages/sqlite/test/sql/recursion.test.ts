/**
 * The limit on _recursions_, which are SQL's recursive common table expressions. A running statement cannot
 * be interrupted, so an endless recursion would block its node forever. `sql/Recursion.ts` therefore rewrites
 * each one so that it throws after 1,000,000 rows.
 *
 * The tests share one real in-memory database, which none of them changes. `execute` runs a statement on it
 * as a command.
 */
import { describe, expect, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { execute } from "../support/Commands.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

// These are bodies for `WITH n(i) AS (…)`.
const countForever = "SELECT 1 UNION ALL SELECT i + 1 FROM n"
const countToThree = `${countForever} WHERE i < 3`
/** Has one row too many. It does end, so that a missing limit fails the test instead of hanging it. */
const countBeyondLimit = `${countForever} WHERE i <= 1000000`

const treeRows = 1500

/**
 * `t` is a binary tree with the ids 1 to `treeRows`, whose root is 1. The view `stored` contains a recursion,
 * and the trigger `walk` reads that view.
 */
const database = inMemory([
  `CREATE TABLE t (id INTEGER PRIMARY KEY, parent INT); CREATE INDEX children ON t (parent);
   WITH n(i) AS (${countForever} WHERE i < ${treeRows}) INSERT INTO t SELECT i, nullif(i / 2, 0) FROM n;
   CREATE VIEW stored AS WITH v(i) AS (SELECT 1 UNION SELECT i FROM v LIMIT 3) SELECT i FROM v;
   CREATE TRIGGER walk AFTER DELETE ON t BEGIN SELECT * FROM stored; END`
])

it("a recursion finds all rows of a tree, in a command and in a query", () => {
  const text = `WITH RECURSIVE below(id) AS (SELECT ? UNION SELECT t.id FROM t JOIN below ON t.parent = below.id)
    SELECT count(*) AS n FROM below`
  expect(execute(database, text, 1)).toEqual([{ n: treeRows }])
  const maxQueryRows = 5000
  expect(database.query((sql) => sql.execute(text, [1]), maxQueryRows)).toEqual([{ n: treeRows }])
})

// Each statement counts to three, with syntax that could mislead the rewriting: comments, its own LIMIT or
// ORDER BY, quoted names, and nesting. The values after a statement are for its placeholders.
it.each([
  [`WITH n(i) AS (${countToThree} -- enough\n) SELECT i FROM n`],
  [`WITH n(i) AS (${countForever} LIMIT ?) SELECT i FROM n LIMIT ?`, 3, 9],
  [`WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT(1 + 2)OFFSET ?) SELECT i FROM n`, 1],
  [`WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT max(0, 1), 3) SELECT i FROM n`],
  [`WITH n(i) AS (VALUES (3), (1) UNION SELECT 2 FROM n ORDER BY 1) SELECT i FROM n`],
  [`WITH RECURSIVE n(i) AS (${countForever} ORDER BY 1 limit 3 -- enough\n) SELECT i FROM n AS other`],
  [
    `WITH n(i) AS (${countToThree} AND (SELECT 1 UNION SELECT 1 ORDER BY 1 LIMIT 1) /* LIMIT 1 */) SELECT i FROM n`
  ],
  [`with recursive "N"("i") as not materialized (${countToThree}) SELECT i FROM n`],
  [`WITH m AS (SELECT 1 UNION SELECT 2), [n] (i) AS (${countToThree}) SELECT i FROM n`],
  [`WITH "a""b"(i) AS (SELECT 1 UNION SELECT i + 1 FROM "a""b" LIMIT 3) SELECT i FROM "a""b"`],
  [
    `WITH m(i) AS (SELECT * FROM (WITH n(i) AS (${countToThree}) SELECT i FROM n) UNION SELECT i FROM m) SELECT i FROM m`
  ]
])("adding the limit does not change the result of %s", (text, ...values) =>
  expect(execute(database, text, ...values)).toEqual([{ i: 1 }, { i: 2 }, { i: 3 }])
)

if (includesSlow)
  describe("the limit of 1,000,000 rows", () => {
    it.each([
      `WITH n(i) AS (${countBeyondLimit}) SELECT count(*) FROM n`,
      // Only the second of two recursions with the same name is too long.
      `WITH n(i) AS (${countToThree}) SELECT * FROM n, (WITH "N"(i) AS (${countForever} LIMIT 1000002) SELECT max(i) FROM n)`
    ])("fails a command whose recursion exceeds it: %s", (text) =>
      expect(() => execute(database, text)).toThrow("more than 1000000 rows")
    )

    it("fails a migration whose recursion exceeds it", () =>
      expect(() =>
        database.migrate([`CREATE TABLE x AS WITH n(i) AS (${countBeyondLimit}) SELECT max(i) FROM n`])
      ).toThrow("more than 1000000 rows"))

    // Otherwise the outcome would depend on how often the query plan runs the recursion.
    it("applies to each run of a recursion separately, so many short runs may together exceed it", () => {
      // For each row of `t`, the recursion counts up to its id. That makes 1 + 2 + … + 1500 rows.
      const text = `SELECT sum((WITH n(i) AS (${countForever} WHERE i < id) SELECT count(*) FROM n)) AS n FROM t`
      expect(execute(database, text)).toEqual([{ n: 1_125_750 }])
    })
  })

// The text of a view or trigger is not part of the statement, so the limit cannot be added to it.
it.each(["SELECT i FROM stored", "DELETE FROM t"])(
  "a statement that reaches a recursion through a view or trigger is refused: %s",
  (text) => expect(() => execute(database, text)).toThrow("a view or trigger has a recursion named v")
)
