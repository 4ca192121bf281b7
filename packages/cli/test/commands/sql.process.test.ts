/**
 * Tests `effect-raft sql` against a real node, which runs a SQL machine (a state machine whose state is a
 * SQLite database) in the test's process. The CLI runs there too, except where a test gives it standard
 * input.
 *
 * The CLI calls the machine's built-in methods, such as `~SqlSchema`, through the HTTP admin API. The other
 * ways to reach those methods are tested in packages/sqlite/test/sql/built-ins.test.ts.
 */
import { AccessDenied } from "@effect-raft/core/RaftError"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { run as runProcess, scenario } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

// The CLI's exit codes.
const done = 0
const statementFailed = 1
/** Wrong usage, a query that is too expensive, or no permission. */
const refused = 2

const createTable = "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT)"

/** Every client is an operator until a note with the text "locked" exists. After that, none is. */
class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: [createTable],
  maxQueryRows: 100,
  allow: {
    operate: (sql) =>
      sql.get`SELECT 1 FROM notes WHERE text = 'locked'` === undefined ||
      new AccessDenied({ kind: "PermissionDenied", detail: "not an operator" })
  }
}) {}

/** Starts a cluster of one node, whose table is empty. */
const startNode = Effect.gen(function* () {
  const { directory, httpPort, url } = (yield* Serving.nodeSpecs(1))[0]!
  const logs = LogCapture.make()
  yield* Layer.build(
    NodeRaft.layerDev(Notes, { directory, config: LongTimeouts.soleConfig, http: `127.0.0.1:${httpPort}` })
  ).pipe(Effect.provide(logs.layer))

  /**
   * Runs `effect-raft sql` against the node. Returns the exit code, and the output followed by the errors.
   */
  const sql = (...args: ReadonlyArray<string>) =>
    Effect.map(InProcess.run(["sql", ...args, "-e", url]), ({ code, errorLines, outputLines }) => [
      code,
      [...outputLines, ...errorLines].join("\n")
    ])
  return { logs, sql, url }
})

scenario("sql writes rows, and prints them as an escaped table or as JSON", () =>
  Effect.gen(function* () {
    const { logs, sql, url } = yield* startNode

    // Write with a statement from standard input. `char(10, 27)` is a line break and an escape character.
    const insert = "INSERT INTO notes VALUES (1, 'a' || char(10, 27)), (2, NULL);\n"
    const inserted = yield* runProcess(["sql", "--write", "-e", url], insert)
    expect(inserted.stdout).toBe("2 rows changed\n")
    expect(logs.lines).toContain("test/Notes: an anonymous operator requested sql --write")

    // A table shows the control characters as escape sequences.
    expect(yield* sql("SELECT * FROM notes")).toEqual([done, "id  text\n1   a\\n\\u001b\n2   NULL"])

    // JSON has strings for what it cannot otherwise represent: a blob, the integer 2^53 + 1, and infinity.
    expect(yield* sql("--json", "SELECT 1.5 a, x'00ff' b, 9007199254740993 c, 1e999 d, NULL e")).toEqual([
      done,
      `[{"a":1.5,"b":"x'00ff'","c":"9007199254740993","d":"Infinity","e":null}]`
    ])

    // The remaining kinds of output are the schema, and the result of a write as JSON.
    expect(yield* sql("--schema")).toEqual([done, `${createTable};`])
    expect(yield* sql("--write", "--json", "DELETE FROM notes")).toEqual([done, '{"changedRows":2}'])
  })
)

scenario("sql refuses standard input that is not UTF-8, and reads the same statement in UTF-8", () =>
  Effect.gen(function* () {
    const { sql, url } = yield* startNode
    const insert = "INSERT INTO notes (text) VALUES ('Zürich')"
    const write = (bytes: Uint8Array) => InProcess.run(["sql", "--write", "-e", url], bytes)

    const { code, errorLines } = yield* write(Buffer.from(insert, "latin1"))
    expect([code, errorLines.join()]).toEqual([refused, expect.stringContaining("is not UTF-8")])
    expect((yield* write(Buffer.from(`\uFEFF${insert}\r\n`))).code).toBe(done)
    expect(yield* sql("SELECT text FROM notes")).toEqual([done, "text\nZürich"])
  })
)

scenario(
  "sql --lines applies input that is too large for one request, and stops at the first failed line",
  () =>
    Effect.gen(function* () {
      const { sql, url } = yield* startNode
      // A request may have 64 KiB, so it has room for only one statement with this text.
      const longText = "a".repeat(40_000)
      const insertsWithIds = (...ids: ReadonlyArray<number>) =>
        ids.map((id) => `INSERT INTO notes VALUES (${id}, '${longText}');\r\n`).join("")

      const inserted = yield* runProcess(["sql", "--write", "--lines", "-e", url], insertsWithIds(1, 2))
      expect(inserted.stdout).toBe("2 rows changed\n")

      // Line 1 is blank, and line 3 fails because the id 1 is taken. So the id 3 is inserted, but 4 is not.
      expect(yield* sql("--write", "--lines", `\n${insertsWithIds(3, 1, 4)}`)).toEqual([
        statementFailed,
        expect.stringMatching(/Stopped at line 3;.*notes\.id/)
      ])
      expect(yield* sql("SELECT id FROM notes")).toEqual([done, "id\n1\n2\n3"])
    })
)

scenario("sql runs nothing if SQLite would see only a part of a statement", () =>
  Effect.gen(function* () {
    const { sql } = yield* startNode
    // A carriage return is allowed in a string, and at the end, where `$(cat file)` leaves that of a CRLF.
    yield* sql("--write", "INSERT INTO notes VALUES (1, 'a\rb'), (2, '/*')\r")
    const cases = [
      ["DELETE FROM notes -- only one\rWHERE id = 1", "carriage return"],
      ["DELETE FROM notes /* only one\nWHERE id = 1", "never ends"],
      [Buffer.from("DELETE FROM notes", "utf16le").toString(), "UTF-16"]
    ] as const
    for (const [text, message] of cases)
      for (const flags of [["--write"], ["--write", "--lines"]])
        expect.soft(yield* sql(...flags, text)).toEqual([refused, expect.stringContaining(message)])
    expect(yield* sql("SELECT id FROM notes")).toEqual([done, "id\n1\n2"])
  })
)

scenario("sql explains why it rejects a statement or a flag, and leaves the table unchanged", () =>
  Effect.gen(function* () {
    const { sql } = yield* startNode
    // With OR FAIL, SQLite itself would keep the rows that a statement has inserted before it fails.
    const insert = "INSERT OR FAIL INTO notes VALUES (1, 'a')"
    const endlessQuery =
      "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"
    const cases: ReadonlyArray<readonly [args: ReadonlyArray<string>, exitCode: number, message: string]> = [
      [[insert], statementFailed, "needs --write"],
      // "nodes" is a typo for "notes".
      [["SELECT * FROM nodes"], statementFailed, "no such table"],
      [["--write", "DROP TABLE notes"], statementFailed, "DROP is not allowed"],
      [["--write", `${insert}; ${insert}`], statementFailed, "more than one statement"],
      // The second row has the same id as the first.
      [["--write", `${insert}, (1, 'b')`], statementFailed, "notes.id"],
      [["ATTACH 'other.db' AS other"], statementFailed, "ATTACH is not allowed"],
      [[endlessQuery], refused, "maxQueryRows"],
      [["EXPLAIN QUERY PLAN PRAGMA foreign_keys = OFF"], statementFailed, "PRAGMA is not allowed"],
      // This one is accepted: the plan of a write needs no --write. But the write must not be executed.
      [[`EXPLAIN QUERY PLAN ${insert}`], done, "plan"],
      // A JSON object cannot hold two columns with the same name.
      [["--json", "SELECT 1 a, 2 a"], refused, "rename one"],
      [["--schema", "SELECT 1"], refused, "cannot be used with a statement"],
      [["--machine", "other", "SELECT 1"], refused, "no SQL machine named other"],
      [["--lines", insert], refused, "--lines needs --write"],
      [[], refused, "Give a statement"]
    ]
    for (const [args, exitCode, message] of cases) {
      expect.soft(yield* sql(...args)).toEqual([exitCode, expect.stringContaining(message)])
    }
    expect(yield* sql("--json", "SELECT * FROM notes")).toEqual([done, "[]"])
  })
)

scenario("a web page from another site may not call a built-in method of sql", () =>
  Effect.gen(function* () {
    const { url } = yield* startNode
    const { status } = yield* Effect.promise(() =>
      fetch(`${url}/call`, {
        method: "POST",
        headers: { "content-type": "application/json", origin: "https://other.example" },
        body: '{"name":"~SqlSchema"}'
      })
    )
    expect(status).toBe(403)
  })
)

scenario("sql is denied to a client that is not an operator", () =>
  Effect.gen(function* () {
    const { sql } = yield* startNode
    // This note makes the `operate` rule of `Notes` deny every client.
    expect(yield* sql("--write", "INSERT INTO notes VALUES (1, 'locked')")).toEqual([done, "1 row changed"])
    for (const args of [["SELECT 1"], ["--schema"], ["--top"], ["--write", "DELETE FROM notes"]]) {
      expect(yield* sql(...args)).toEqual([refused, expect.stringContaining("not an operator")])
    }
  })
)
