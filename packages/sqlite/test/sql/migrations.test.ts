/** What a migration does to foreign keys, and what happens when it fails. */
import { CommandDefect } from "@effect-raft/core/StateMachine"
import { RaftTest } from "@effect-raft/testing"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { DatabaseSync } from "node:sqlite"
import { vi } from "vitest"
import { Database, inMemory } from "../../src/internal/sql/Database.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { command } from "./Commands.ts"

const execute = (database: Database, text: string) =>
  command(database, {}, (sql) => ({ success: sql.execute(text) }))

describe.each(["NO ACTION", "RESTRICT", "CASCADE", "SET NULL"])("with ON DELETE %s", (action) => {
  const withRows = () =>
    inMemory([
      `CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, boss INT REFERENCES users (id) ON DELETE ${action});
       CREATE TABLE posts (id INTEGER PRIMARY KEY, author INT REFERENCES users (id) ON DELETE ${action});
       INSERT INTO users VALUES (1, 'ann', 2), (2, 'bob', NULL); INSERT INTO posts VALUES (7, 1)`
    ])
  /** In the form of drizzle-kit. */
  const rebuild = (where = "") =>
    [
      "PRAGMA foreign_keys=OFF;",
      "CREATE TABLE `__new_users` (`id` integer PRIMARY KEY AUTOINCREMENT NOT NULL, `name` text NOT NULL, `boss` integer," +
        `FOREIGN KEY (\`boss\`) REFERENCES \`users\`(\`id\`) ON UPDATE no action ON DELETE ${action});\n`,
      `INSERT INTO \`__new_users\`("id", "name", "boss") SELECT "id", "name", "boss" FROM \`users\` ${where};`,
      "DROP TABLE `users`;",
      "ALTER TABLE `__new_users` RENAME TO `users`;",
      "PRAGMA foreign_keys=ON;"
    ].join("--> statement-breakpoint\n")
  const readAll = (database: Database) => [
    database.all`SELECT * FROM users`,
    database.all`SELECT * FROM posts`
  ]

  it.each([
    ["as generated", rebuild()],
    ["without the PRAGMAs", rebuild().replaceAll(/PRAGMA \S+;/g, "")],
    ["with deferred keys", rebuild().replaceAll("foreign_keys=OFF", "defer_foreign_keys = on")]
  ])("the rebuild of a table %s keeps all rows, and the keys hold afterwards", (_, script) => {
    const database = withRows()
    database.migrate([script])
    database.commit()
    expect(readAll(database)).toEqual(readAll(withRows()))
    expect(execute(database, "INSERT INTO users (id) VALUES (3)").error).toMatchObject({ kind: "NotNull" })
    expect(execute(database, "INSERT INTO posts VALUES (8, 9)").error).toMatchObject({ kind: "ForeignKey" })
  })

  it("a rebuild that loses a row to which another refers fails, and changes nothing", () => {
    const database = withRows()
    expect(() => database.migrate([rebuild("WHERE id = 2")])).toThrow(
      "the row of posts with the rowid 7 refers to no row of users"
    )
    database.commit()
    expect(readAll(database)).toEqual(readAll(withRows()))
    expect(execute(database, "INSERT INTO posts VALUES (8, 9)").error).toMatchObject({ kind: "ForeignKey" })
  })

  it.each([
    "CREATE TABLE kept AS SELECT * FROM users; DELETE FROM users; INSERT INTO users SELECT * FROM kept",
    "REPLACE INTO users VALUES (1, 'ann', 2)"
  ])("no action runs while foreign keys are OFF: %s", (text) => {
    const database = withRows()
    const migrate = () =>
      database.migrate([`PRAGMA foreign_keys = OFF; UPDATE users SET name = name, boss = boss; ${text}`])
    const outcome = Result.match(Result.try(migrate), { onSuccess: () => "done", onFailure: String })
    expect(outcome).toContain(/CASCADE|SET/.test(action) ? "would run the action of a foreign key" : "done")
    expect(readAll(database)).toEqual(readAll(withRows()))
  })
})

it("a fault of the disk in a migration is no outcome", () => {
  const database = inMemory(["CREATE TABLE t (a)"])
  database.db.exec("PRAGMA max_page_count = 10")
  const migrate = () => database.migrate(["INSERT INTO t VALUES (zeroblob(1e6))"])
  expect(migrate).toThrow("database or disk is full")
  expect(migrate).not.toThrow(CommandDefect)
  expect(() => database.commit()).toThrow("database or disk is full")
})

it("the guards are made again after a migration that has failed", () => {
  const database = inMemory(["CREATE TABLE t (id INTEGER PRIMARY KEY)"])
  execute(database, "INSERT INTO t VALUES (1)")
  expect(() => database.migrate(["INSERT INTO t VALUES (1)"])).toThrow(CommandDefect)
  expect(execute(database, "INSERT INTO t VALUES (9223372036854775807)").error).toMatchObject({
    kind: "Trigger"
  })
})

const define = SqlMachine.Service<"Notes">()
const Notes = define("Notes", {
  schema: "CREATE TABLE notes (text TEXT)",
  commands: {
    Add: {
      success: Schema.Int,
      apply: (sql) => ({ success: sql.run`INSERT INTO notes (text) VALUES ('same')` })
    }
  },
  queries: { Count: { success: Schema.Int, read: (sql) => sql.all`SELECT 1 FROM notes`.length } }
})

it.effect("a start with many migrations makes the guards once", () =>
  Effect.gen(function* () {
    let Latest = Notes
    for (let at = 0; at < 5; at++)
      Latest = define("Notes", { previous: Latest, migration: `ALTER TABLE notes ADD c${at}` }) as never
    const exec = vi.spyOn(DatabaseSync.prototype, "exec")
    yield* Effect.provide(
      Latest.use(({ Add }) => Effect.andThen(Add(), Add())),
      Latest.layerMemory
    )
    const guards = exec.mock.calls.filter(([text]) => text.startsWith("CREATE TEMP TRIGGER"))
    exec.mockRestore()
    expect(guards).toHaveLength(2)
  })
)

it.effect("a migration that is too large for an entry is not proposed", () =>
  Effect.gen(function* () {
    const Large = define("Notes", { previous: Notes, migration: `SELECT '${"x".repeat(2000)}'` })
    const cluster = yield* RaftTest.make(Large, { size: 1, config: { maxCommandBytes: 1024 } })
    yield* cluster.awaitLeader()
    yield* cluster.advance("3 seconds")
    const [status] = (yield* cluster.node("n1").status).machines
    expect([status!.version, status!.failedUpgrade?.error]).toEqual([
      0,
      expect.stringContaining("maxCommandBytes")
    ])
  })
)

const withIndex = (kind: string) =>
  define("Notes", { previous: Notes, migration: `CREATE ${kind} by_text ON notes (text)` })
const [Failing, Corrected] = [withIndex("UNIQUE INDEX"), withIndex("INDEX")]

const startWithDuplicates = Effect.gen(function* () {
  const cluster = yield* RaftTest.make(Corrected, { startWith: Notes })
  yield* cluster.client(Notes).Add()
  yield* cluster.client(Notes).Add()
  const deploy = Effect.fnUntraced(function* (
    machine: typeof Notes,
    nodeIds: ReadonlyArray<string> = cluster.nodeIds
  ) {
    for (const nodeId of nodeIds) yield* cluster.deploy(nodeId, machine)
    yield* cluster.advance("10 seconds")
    const all = yield* Effect.forEach(cluster.nodeIds, (nodeId) => cluster.node(nodeId).status)
    return all.map(({ machines }) => machines[0]!)
  })
  return { cluster, deploy }
})

it.effect("a migration that fails is proposed once, and once more after a restart", () =>
  Effect.gen(function* () {
    const { deploy } = yield* startWithDuplicates
    const migrate = vi.spyOn(Database.prototype, "migrate")
    yield* Effect.addFinalizer(() => Effect.sync(() => migrate.mockRestore()))
    const countEntries = () => new Set(migrate.mock.calls.flatMap(([, entry]) => entry?.index ?? [])).size
    for (const machine of yield* deploy(Failing))
      expect(machine).toMatchObject({ version: 0, failedUpgrade: { version: 1 } })
    expect(countEntries()).toBe(1)
    yield* deploy(Failing, ["n1"])
    yield* deploy(Failing, ["n2"])
    yield* deploy(Failing, ["n3"])
    expect(countEntries()).toBeOneOf([2, 3, 4])
  })
)

it.effect("the previous binary replays a failed migration, and a corrected one waits for all members", () =>
  Effect.gen(function* () {
    const { cluster, deploy } = yield* startWithDuplicates
    yield* deploy(Failing)
    for (const machine of yield* deploy(Notes)) expect(machine).not.toHaveProperty("failedUpgrade")
    yield* cluster.client(Notes).Add()

    yield* deploy(Failing)
    yield* deploy(Corrected, ["n1", "n2"])
    yield* cluster.restart("n3")
    yield* cluster.client(Notes).Add()
    expect(yield* deploy(Corrected, [])).toMatchObject([{ version: 0 }, { version: 0 }, { version: 0 }])
    expect(yield* deploy(Corrected, ["n3"])).toMatchObject([{ version: 1 }, { version: 1 }, { version: 1 }])
    expect(yield* cluster.client(Notes).Count()).toBe(4)
  })
)
