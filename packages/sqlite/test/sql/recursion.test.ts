/** Every recursion has a bound, and reaching it is an error. */
import { describe, expect, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { execute } from "../support/Commands.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const counting = "SELECT 1 UNION ALL SELECT i + 1 FROM n"
const three = `${counting} WHERE i < 3`
/** It ends, so that a missing bound fails the test and does not hang it. */
const tooMany = `${counting} WHERE i <= 1000000`

const database = inMemory([
  `CREATE TABLE t (id INTEGER PRIMARY KEY, parent INT); CREATE INDEX children ON t (parent);
   WITH n(i) AS (${counting} WHERE i < 1500) INSERT INTO t SELECT i, nullif(i / 2, 0) FROM n;
   CREATE VIEW stored AS WITH v(i) AS (SELECT 1 UNION SELECT i FROM v LIMIT 3) SELECT i FROM v;
   CREATE TRIGGER walk AFTER DELETE ON t BEGIN SELECT * FROM stored; END`
])

it("the usual query finds a whole subtree, in a command and in a query", () => {
  const text = `WITH RECURSIVE below(id) AS (SELECT ? UNION SELECT t.id FROM t JOIN below ON t.parent = below.id)
    SELECT count(*) AS n FROM below`
  expect(execute(database, text, 1)).toEqual([{ n: 1500 }])
  expect(database.query((sql) => sql.execute(text, [1]), 5000)).toEqual([{ n: 1500 }])
})

it.each([
  [`WITH n(i) AS (${three} -- enough\n) SELECT i FROM n`],
  [`WITH n(i) AS (${counting} LIMIT ?) SELECT i FROM n LIMIT ?`, 3, 9],
  [`WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT(1 + 2)OFFSET ?) SELECT i FROM n`, 1],
  [`WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT max(0, 1), 3) SELECT i FROM n`],
  [`WITH n(i) AS (VALUES (3), (1) UNION SELECT 2 FROM n ORDER BY 1) SELECT i FROM n`],
  [`WITH RECURSIVE n(i) AS (${counting} ORDER BY 1 limit 3 -- enough\n) SELECT i FROM n AS other`],
  [`WITH n(i) AS (${three} AND (SELECT 1 UNION SELECT 1 ORDER BY 1 LIMIT 1) /* LIMIT 1 */) SELECT i FROM n`],
  [`with recursive "N"("i") as not materialized (${three}) SELECT i FROM n`],
  [`WITH m AS (SELECT 1 UNION SELECT 2), [n] (i) AS (${three}) SELECT i FROM n`],
  [`WITH "a""b"(i) AS (SELECT 1 UNION SELECT i + 1 FROM "a""b" LIMIT 3) SELECT i FROM "a""b"`],
  [
    `WITH m(i) AS (SELECT * FROM (WITH n(i) AS (${three}) SELECT i FROM n) UNION SELECT i FROM m) SELECT i FROM m`
  ]
])("the bound changes no result: %s", (text, ...values) =>
  expect(execute(database, text, ...values)).toEqual([{ i: 1 }, { i: 2 }, { i: 3 }])
)

if (includesSlow)
  describe("beyond 1,000,000 rows", () => {
    it.each([
      `WITH n(i) AS (${tooMany}) SELECT count(*) FROM n`,
      `WITH n(i) AS (${three}) SELECT * FROM n, (WITH "N"(i) AS (${counting} LIMIT 1000002) SELECT max(i) FROM n)`
    ])("a command fails: %s", (text) =>
      expect(() => execute(database, text)).toThrow("more than 1000000 rows")
    )

    it("a migration fails", () =>
      expect(() =>
        database.migrate([`CREATE TABLE x AS WITH n(i) AS (${tooMany}) SELECT max(i) FROM n`])
      ).toThrow("more than 1000000 rows"))

    it("each run counts by itself, so the plan does not matter", () =>
      expect(
        execute(
          database,
          `SELECT sum((WITH n(i) AS (${counting} WHERE i < id) SELECT count(*) FROM n)) AS n FROM t`
        )
      ).toEqual([{ n: 1_125_750 }]))
  })

it.each(["SELECT i FROM stored", "DELETE FROM t"])("one in a view or trigger is refused: %s", (text) =>
  expect(() => execute(database, text)).toThrow("a view or trigger has a recursion named v")
)
