/** `effect-raft sql`. built-ins.test.ts of the package sqlite has the other doors. */
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { run, scenario } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const table = "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT)"

class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: [table],
  maxQueryRows: 100,
  allow: {
    operate: (sql) =>
      sql.get`SELECT 1 FROM notes WHERE text = 'locked'` === undefined ||
      new AccessDenied({ kind: "PermissionDenied", detail: "not an operator" })
  }
}) {}

const start = Effect.gen(function* () {
  const { directory, httpPort, url } = (yield* Serving.nodeSpecs(1))[0]!
  const log: Array<string> = []
  yield* Layer.build(
    NodeRaft.layerDev(Notes, { directory, config: LongTimeouts.soleConfig, http: `127.0.0.1:${httpPort}` })
  ).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => log.push(String(message)))])))
  const sql = (...args: ReadonlyArray<string>) =>
    Effect.map(InProcess.run(["sql", ...args, "-e", url]), ({ code, errorLines, outputLines }) => [
      code,
      [...outputLines, ...errorLines].join("\n")
    ])
  return { log, sql, url }
})

scenario("sql writes rows, and prints them as an escaped table or as JSON", () =>
  Effect.gen(function* () {
    const { log, sql, url } = yield* start
    const insert = "INSERT INTO notes VALUES (1, 'a' || char(10, 27)), (2, NULL);\n"
    expect((yield* run(["sql", "--write", "-e", url], insert)).stdout).toBe("2 rows changed\n")
    expect(log).toContain("test/Notes: an anonymous operator requested sql --write")
    expect(yield* sql("SELECT * FROM notes")).toEqual([0, "id  text\n1   a\\n\\u001b\n2   NULL"])
    expect(yield* sql("--json", "SELECT 1.5 a, x'00ff' b, 9007199254740993 c, 1e999 d, NULL e")).toEqual([
      0,
      `[{"a":1.5,"b":"x'00ff'","c":"9007199254740993","d":"Infinity","e":null}]`
    ])
    expect(yield* sql("--schema")).toEqual([0, `${table};`])
    expect(yield* sql("--write", "--json", "DELETE FROM notes")).toEqual([0, '{"changedRows":2}'])
  })
)

scenario("sql --lines takes more than one request holds, and stops at the first line that fails", () =>
  Effect.gen(function* () {
    const { sql, url } = yield* start
    const inserts = (...ids: ReadonlyArray<number>) =>
      ids.map((id) => `INSERT INTO notes VALUES (${id}, '${"a".repeat(40_000)}');\r\n`).join("")
    expect((yield* run(["sql", "--write", "--lines", "-e", url], inserts(1, 2))).stdout).toBe(
      "2 rows changed\n"
    )
    expect(yield* sql("--write", "--lines", `\n${inserts(3, 1, 4)}`)).toEqual([
      1,
      expect.stringMatching(/Stopped at line 3;.*notes\.id/)
    ])
    expect(yield* sql("SELECT id FROM notes")).toEqual([0, "id\n1\n2\n3"])
  })
)

scenario("sql explains a mistake, which changes nothing", () =>
  Effect.gen(function* () {
    const { sql } = yield* start
    const insert = "INSERT OR FAIL INTO notes VALUES (1, 'a')"
    for (const [args, code, message] of [
      [[insert], 1, "needs --write"],
      [["SELECT * FROM nodes"], 1, "no such table"],
      [["--write", "DROP TABLE notes"], 1, "DROP is not allowed"],
      [["--write", `${insert}; ${insert}`], 1, "more than one statement"],
      [["--write", `${insert}, (1, 'b')`], 1, "notes.id"],
      [["ATTACH 'other.db' AS other"], 1, "ATTACH is not allowed"],
      [
        ["WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"],
        2,
        "maxQueryRows"
      ],
      [["EXPLAIN QUERY PLAN PRAGMA foreign_keys = OFF"], 1, "PRAGMA is not allowed"],
      [[`EXPLAIN QUERY PLAN ${insert}`], 0, "plan"],
      [["--json", "SELECT 1 a, 2 a"], 2, "rename one"],
      [["--schema", "SELECT 1"], 2, "cannot be used with a statement"],
      [["--machine", "other", "SELECT 1"], 2, "no SQL machine named other"],
      [["--lines", insert], 2, "--lines needs --write"],
      [[], 2, "Give a statement"]
    ] as const)
      expect.soft(yield* sql(...args)).toEqual([code, expect.stringContaining(message)])
    expect(yield* sql("--json", "SELECT * FROM notes")).toEqual([0, "[]"])
  })
)

scenario("sql is denied to another site, and to a caller who may call all methods but is no operator", () =>
  Effect.gen(function* () {
    const { sql, url } = yield* start
    const { status } = yield* Effect.promise(() =>
      fetch(`${url}/call`, {
        method: "POST",
        headers: { "content-type": "application/json", origin: "https://other.example" },
        body: '{"name":"~SqlSchema"}'
      })
    )
    expect(status).toBe(403)
    expect(yield* sql("--write", "INSERT INTO notes VALUES (1, 'locked')")).toEqual([0, "1 row changed"])
    for (const args of [["SELECT 1"], ["--schema"], ["--top"], ["--write", "DELETE FROM notes"]])
      expect(yield* sql(...args)).toEqual([2, expect.stringContaining("not an operator")])
  })
)
