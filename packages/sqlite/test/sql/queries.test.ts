/**
 * Two things that a query gets from its node: a _budget_ of rows that it may visit (`maxQueryRows`), and the
 * time for SQL's date functions.
 *
 * To count the visited rows, the database rewrites each statement that reads (see `sql/Metering.ts`). The
 * first tests check on a database without a node that this counts the rows of many kinds of statements, and
 * changes no result. The others go through real nodes. All databases are in memory, where no child process
 * can take over an expensive statement.
 */
import * as Caller from "@effect-raft/core/Caller"
import { QueryTooExpensive } from "@effect-raft/core/RaftError"
import { RaftTest } from "@effect-raft/testing"
import { describe, expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { execute } from "../support/Commands.ts"

/**
 * `t` and "the pairs" have 300 rows each, which is three times the budget. `t.v` has no index of its own. The
 * indexes, the views and the table without a rowid are cases that the rewriting must handle.
 */
const schema = `
  CREATE TABLE t (id INTEGER PRIMARY KEY, v, w TEXT COLLATE NOCASE); CREATE INDEX by_w ON t (w);
  CREATE INDEX by_day ON t (date(v));
  WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300) INSERT INTO t SELECT i, i, 'a' || i FROM n;
  CREATE TABLE "the pairs" (a, b INT, c, PRIMARY KEY (a, b)) WITHOUT ROWID; INSERT INTO "the pairs" SELECT 1, id, v FROM t;
  CREATE VIEW unindexed AS SELECT id FROM t NOT INDEXED WHERE w > '';
  CREATE VIEW inner_view (x) AS SELECT v FROM t; CREATE VIEW outer_view AS SELECT * FROM inner_view -- all of it
  ;`

const maxQueryRows = 100

describe("with a budget of 100 rows", () => {
  const database = inMemory([schema])
  const runAsQuery = (text: string) => database.query((sql) => sql.executeArrays(text), maxQueryRows)

  it.each([
    "SELECT * FROM t WHERE v < 0",
    "SELECT * FROM t WHERE v = 'not indexed'",
    "; /* first */ SELECT count(*) FROM T",
    "SELECT count(*) FROM t a, t b WHERE a.id < 20 AND b.id < 20 AND a.v + b.v < 0",
    "SELECT 1 FROM (SELECT 1 AS id) LEFT JOIN t ON v < 0",
    "SELECT id FROM t WHERE w > '' AND length(w) = 0",
    `SELECT * FROM "the pairs" WHERE a = 1 AND c < 0`,
    "SELECT * FROM outer_view WHERE x < 0",
    "WITH own AS (SELECT v FROM t) SELECT * FROM own WHERE v < 0",
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200) SELECT count(*) FROM n",
    `SELECT count(*) FROM t INDEXED BY by_w, "the pairs" WHERE w = 'a1' AND c < 0`
  ])("a statement that visits more rows fails in a query, but works without a budget: %s", (text) => {
    expect(() => runAsQuery(text)).toThrow(QueryTooExpensive)
    // `execute` runs the statement in a command that may visit any number of rows.
    expect(execute(database, text)).toBeInstanceOf(Array)
  })

  it.each([
    "SELECT * FROM t WHERE w = 'A7'",
    "SELECT ID, t.V, id + 1 FROM t ORDER BY id DESC LIMIT 3",
    "SELECT max(id) FROM t",
    "SELECT id FROM t NOT INDEXED WHERE w > '' LIMIT 3",
    "SELECT id FROM t AS a not /* at all */ indexed WHERE w > '' LIMIT 3",
    "SELECT id FROM unindexed LIMIT 3",
    "SELECT t.rowid FROM t WHERE id = 7",
    "SELECT (SELECT v FROM t WHERE rowid = 7) FROM json_each('[1]')",
    "SELECT 7 IN (SELECT id FROM t)",
    "SELECT DISTINCT b.v FROM t a LEFT JOIN t b ON b.id = a.v WHERE a.id = 7",
    `SELECT c FROM t JOIN "the pairs" ON a = 1 AND b = id WHERE id = 7`,
    "WITH t(v) AS (SELECT -1) SELECT * FROM t, (SELECT * FROM outer_view LIMIT 1)"
  ])("a statement that visits few rows has the same result as without a budget: %s", (text) =>
    expect(runAsQuery(text)).toEqual(database.executeArrays(text))
  )

  it("many small statements together exceed the budget, and the query fails even if its handler catches the error", () => {
    const read = (sql: SqlMachine.ReadSql) => {
      for (let id = 1; id <= maxQueryRows + 1; id++)
        Result.try(() => sql.get`SELECT v FROM t WHERE id = ${id}`)
    }
    expect(() => database.query(read, maxQueryRows)).toThrow(QueryTooExpensive)
  })
})

/** `Ask` runs any statement, and returns its first value. The `allow` rule visits 60 rows. */
const Numbers = SqlMachine.Service<"Numbers">()("Numbers", {
  migrations: [schema],
  maxQueryRows,
  allow: { operate: (sql) => sql.all`SELECT * FROM t LIMIT 60`.length > 0 },
  queries: {
    Ask: {
      payload: { text: Schema.String },
      success: Schema.Int,
      read: (sql, { text }) => Number(sql.executeArrays(text).rows[0]![0])
    }
  }
})
/** A payload for `Ask` that visits all 300 rows. */
const countAll = { text: "SELECT count(id) FROM t" }

it.effect("local and remote callers and subscribers of a query over its budget get QueryTooExpensive", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Numbers, { size: 1 })
    const reason = { _tag: "QueryTooExpensive", bound: "maxQueryRows", limit: maxQueryRows, method: "Ask" }
    for (const { Ask } of [cluster.at(Numbers, "n1"), cluster.remote(Numbers, "n1")])
      for (const call of [Ask(countAll), Stream.runDrain(Ask.changes(countAll))])
        expect((yield* cluster.drive(Effect.flip(call))).reason).toMatchObject(reason)
  })
)

it.effect("the rows that an allow rule visits don't count against the budget of the query", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Numbers, { size: 1 })
    // The rule runs for a client. Its 60 rows and the 60 of the query would together exceed the budget.
    const asClient = Effect.provideService(Caller.Current, { kind: "client", id: "ann" })
    const countSixty = { text: `${countAll.text} WHERE id <= 60` }
    expect(yield* asClient(cluster.at(Numbers, "n1").Ask(countSixty))).toBe(60)
  })
)

it.effect("maxQueryRows also limits what a command reads", () => {
  const Counter = SqlMachine.Service<"Counter">()("Counter", {
    migrations: [schema],
    maxQueryRows,
    commands: {
      Count: {
        apply: (sql) => {
          sql.execute(countAll.text)
        }
      }
    }
  })
  return Effect.gen(function* () {
    const { Count } = yield* Counter
    expect((yield* Effect.flip(Count())).message).toContain("more than 100 rows")
  }).pipe(Effect.provide(Counter.layerMemory))
})

it.effect("a query gets the time from its node's Clock, but a live query fails if it reads the time", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Numbers, { size: 1 })
    yield* cluster.advance("5 seconds")
    const now = { text: "SELECT unixepoch() WHERE date('now') NOT NULL" }
    for (const { Ask } of [cluster.at(Numbers, "n1"), cluster.remote(Numbers, "n1")]) {
      const seconds = yield* cluster.drive(Ask(now))
      // `unixepoch()` has whole seconds. A precision of -0.5 digits allows a difference of about 1.6.
      expect(seconds).toBeCloseTo((yield* Clock.currentTimeMillis) / 1000, -0.5)
      const error = yield* cluster.drive(Effect.flip(Stream.runDrain(Ask.changes(now))))
      expect(error.message).toContain("would go stale")
    }
  })
)

// An `allow` rule also decides about commands, so it doesn't get the time of a query.
it("a read outside of a command or query, such as that of an allow rule, cannot use the time", () =>
  expect(() => inMemory([]).read((sql) => sql.get`SELECT date()`)).toThrow(
    "only the handler of a command or a query"
  ))
