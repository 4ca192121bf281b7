/** What only queries have: a budget of visited rows, and the time of their node. */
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

const schema = `
  CREATE TABLE t (id INTEGER PRIMARY KEY, v, w TEXT COLLATE NOCASE); CREATE INDEX by_w ON t (w);
  CREATE INDEX by_day ON t (date(v));
  WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300) INSERT INTO t SELECT i, i, 'a' || i FROM n;
  CREATE TABLE "the pairs" (a, b INT, c, PRIMARY KEY (a, b)) WITHOUT ROWID; INSERT INTO "the pairs" SELECT 1, id, v FROM t;
  CREATE VIEW unindexed AS SELECT id FROM t NOT INDEXED WHERE w > '';
  CREATE VIEW inner_view (x) AS SELECT v FROM t; CREATE VIEW outer_view AS SELECT * FROM inner_view -- all of it
  ;`

describe("with a budget of 100 rows", () => {
  const database = inMemory([schema])
  const ask = (text: string) => database.query((sql) => sql.executeArrays(text), 100)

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
  ])("a query is ended, and a command is not: %s", (text) => {
    expect(() => ask(text)).toThrow(QueryTooExpensive)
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
  ])("a cheap query has the result that it has in a command: %s", (text) =>
    expect(ask(text)).toEqual(database.executeArrays(text))
  )

  it("the statements of a query share the budget, and its handler cannot catch the error", () => {
    const read = (sql: SqlMachine.ReadSql) => {
      for (let id = 1; id <= 101; id++) Result.try(() => sql.get`SELECT v FROM t WHERE id = ${id}`)
    }
    expect(() => database.query(read, 100)).toThrow(QueryTooExpensive)
  })
})

const define = SqlMachine.Service<"Numbers">()
const Numbers = define("Numbers", {
  migrations: [schema],
  maxQueryRows: 100,
  allow: { operate: (sql) => sql.all`SELECT * FROM t LIMIT 60`.length > 0 },
  queries: {
    Ask: {
      payload: { text: Schema.String },
      success: Schema.Int,
      read: (sql, { text }) => Number(sql.executeArrays(text).rows[0]![0])
    }
  }
})
const count = { text: "SELECT count(id) FROM t" }

it.effect("local and remote callers and subscribers get the error, and allow has its own budget", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Numbers, { size: 1 })
    const reason = { _tag: "QueryTooExpensive", bound: "maxQueryRows", limit: 100, method: "Ask" }
    for (const { Ask } of [cluster.at(Numbers, "n1"), cluster.remote(Numbers, "n1")])
      for (const call of [Ask(count), Stream.runDrain(Ask.changes(count))])
        expect((yield* cluster.drive(Effect.flip(call))).reason).toMatchObject(reason)
    const asAnn = Effect.provideService(Caller.Current, { kind: "client", id: "ann" })
    expect(yield* asAnn(cluster.at(Numbers, "n1").Ask({ text: `${count.text} WHERE id <= 60` }))).toBe(60)
  })
)

it.effect("maxQueryRows also limits what a command reads", () => {
  const Counter = SqlMachine.Service<"Counter">()("Counter", {
    migrations: [schema],
    maxQueryRows: 100,
    commands: { Count: { apply: (sql) => void sql.execute(count.text) } }
  })
  return Effect.gen(function* () {
    const { Count } = yield* Counter
    expect((yield* Effect.flip(Count())).message).toContain("more than 100 rows")
  }).pipe(Effect.provide(Counter.layerMemory))
})

it.effect("a query has the time of its node's Clock, unless it is followed", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Numbers, { size: 1 })
    yield* cluster.advance("5 seconds")
    const now = { text: "SELECT unixepoch() WHERE date('now') NOT NULL" }
    for (const { Ask } of [cluster.at(Numbers, "n1"), cluster.remote(Numbers, "n1")]) {
      expect(yield* cluster.drive(Ask(now))).toBeCloseTo((yield* Clock.currentTimeMillis) / 1000, -0.5)
      const error = yield* cluster.drive(Effect.flip(Stream.runDrain(Ask.changes(now))))
      expect(error.message).toContain("would go stale")
    }
  })
)

it("allow has no time, because it also decides about commands", () =>
  expect(() => inMemory([]).read((sql) => sql.get`SELECT date()`)).toThrow(
    "only the handler of a command or a query"
  ))
