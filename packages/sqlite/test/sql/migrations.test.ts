/** What a migration does to foreign keys, and what happens when it fails. */
import * as Result from "effect/Result"
import { CommandDefect } from "@effect-raft/core/StateMachine"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { DatabaseSync } from "node:sqlite"
import { vi } from "vitest"
import { type Database, inMemory } from "../../src/internal/sql/Database.ts"
import * as Notes from "../support/Notes.ts"
import { command } from "../support/Commands.ts"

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
    ["within BEGIN and COMMIT", `BEGIN; ${rebuild()} COMMIT`],
    [
      "as in SQLite's manual",
      rebuild()
        .replace("=OFF;", "=OFF; begin immediate transaction;")
        .replace(
          "PRAGMA foreign_keys=ON",
          `PRAGMA foreign_key_check; PRAGMA main.foreign_key_check("posts"); END TRANSACTION; $&`
        )
    ],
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
      "the row of posts with rowid 7 refers to no row of users"
    )
    database.commit()
    expect(readAll(database)).toEqual(readAll(withRows()))
    expect(execute(database, "INSERT INTO posts VALUES (8, 9)").error).toMatchObject({ kind: "ForeignKey" })
  })

  it.each([
    "CREATE TABLE kept AS SELECT * FROM users; DELETE FROM users; INSERT INTO users SELECT * FROM kept",
    "REPLACE INTO users VALUES (1, 'ann', 2)"
  ])("no action runs: %s", (text) => {
    const database = withRows()
    database.migrate([`PRAGMA foreign_keys = ON; ${text}`])
    expect(readAll(database)).toEqual(readAll(withRows()))
  })

  it.each(["DELETE FROM users WHERE id = 1", "ALTER TABLE posts ADD editor INT DEFAULT 9 REFERENCES users"])(
    "an orphan fails the migration, and the error says that nothing cascades: %s",
    (text) => {
      const database = withRows()
      expect(() => database.migrate([text])).toThrow(/refers to no row of users.*nothing cascades/)
      expect(readAll(database)).toEqual(readAll(withRows()))
    }
  )
})

it("a fault of the disk in a migration is no outcome", () => {
  const database = inMemory(["CREATE TABLE t (a)"])
  database.db.exec("PRAGMA max_page_count = 10")
  const migrate = () => database.migrate(["INSERT INTO t VALUES (zeroblob(1e6))"])
  expect(migrate).toThrow("database or disk is full")
  expect(migrate).not.toThrow(CommandDefect)
  expect(() => database.commit()).toThrow("database or disk is full")
})

describe("a migration that would use up the ids of AUTOINCREMENT", () => {
  const largest = "9223372036854775807"
  const schema =
    "CREATE TABLE s (id INTEGER PRIMARY KEY AUTOINCREMENT, a UNIQUE); INSERT INTO s VALUES (1, 1)"

  it.each([
    `INSERT INTO s (id) VALUES (${largest}); INSERT INTO s (id) VALUES (NULL)`,
    `INSERT INTO s (id) VALUES (${largest} - 1), (NULL), (NULL)`,
    `INSERT OR IGNORE INTO s VALUES (${largest}, 1), (NULL, 2)`,
    `UPDATE s SET rowid = ${largest}; INSERT INTO s (id) VALUES (NULL)`,
    `UPDATE s SET id = ${largest} - 1`,
    `DELETE FROM s; CREATE TABLE "it's" (n INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO "it's" VALUES (${largest}), (NULL)`,
    `CREATE TABLE t (n); CREATE TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO s (id) VALUES (new.n), (NULL); END;
     INSERT INTO t VALUES (${largest})`
  ])("fails like any other, and is not taken for a full disk: %s", (script) => {
    const database = inMemory([schema])
    expect(() => database.migrate([script])).toThrow(CommandDefect)
    expect(() => database.migrate([script])).toThrow("could run out; use smaller ids")
    expect(execute(database, "INSERT INTO s (id) VALUES (NULL) RETURNING id")).toEqual({
      success: [{ id: 2 }]
    })
  })

  it.each([
    ["for a row that is ignored", "INSERT OR IGNORE INTO s VALUES (ID, 1); INSERT INTO s (id) VALUES (NULL)"],
    [
      "inside a trigger",
      `CREATE TABLE t (n); CREATE TRIGGER copy AFTER INSERT ON t
       BEGIN INSERT INTO s (id) VALUES (ID); INSERT INTO s (id) VALUES (NULL); END; INSERT INTO t VALUES (1)`
    ]
  ])("is not taken for a full disk if it takes the largest id at random, %s", (_, script) => {
    const failures = Array.from({ length: 16 }, (_, bit) => {
      const withId = script.replace("ID", `iif(random() & ${2 ** bit}, ${largest}, 7)`)
      return Result.try(() => inMemory([schema]).migrate([withId]))
    }).flatMap((result) => (Result.isFailure(result) ? [result.failure] : []))
    expect(failures.length).toBeGreaterThan(0)
    for (const failure of failures) expect(failure).toBeInstanceOf(CommandDefect)
  })

  // One statement takes the largest id and asks for the next, so only a guard on the table prevents
  // SQLITE_FULL.
  const useUpIds = (table: string) => `INSERT INTO ${table} (id) VALUES (${largest}), (NULL)`
  const create = (table: string) => `CREATE TABLE ${table} (id INTEGER PRIMARY KEY AUTOINCREMENT)`

  it.each([
    ["in another case", create("Orders"), useUpIds("oRDERS")],
    ["with a doubled quote", create(`[a"b]`), useUpIds(`"a""b"`)],
    ["as a string", create(`"it's"`), useUpIds("main.'it''s'")],
    ["with letters that are not ASCII", create("ÄΣ"), useUpIds("ÄΣ")],
    ["by an empty name", create('""'), useUpIds("[]")],
    ["after a rename", create("orders"), `ALTER TABLE orders RENAME TO bills; ${useUpIds("bills")}`],
    [
      "through a chain of earlier triggers",
      `${create("orders")}; CREATE TABLE Inbox (n); CREATE TABLE "re""lay" (n);
       CREATE TRIGGER a AFTER INSERT ON [re"lay] BEGIN ${useUpIds("ORDERS")}; END;
       CREATE TRIGGER b AFTER INSERT ON INBOX BEGIN INSERT INTO "re""lay" VALUES (1); END`,
      "INSERT INTO inbox VALUES (1)"
    ],
    [
      "through the trigger of a view",
      `${create("orders")}; CREATE VIEW inbox AS SELECT 1 AS n;
       CREATE TRIGGER a INSTEAD OF DELETE ON inbox BEGIN ${useUpIds("orders")}; END`,
      "DELETE FROM inbox"
    ],
    [
      "through the trigger of a table that it renames",
      `${create("orders")}; CREATE TABLE inbox (n);
       CREATE TRIGGER a AFTER INSERT ON inbox BEGIN ${useUpIds("orders")}; END`,
      "INSERT INTO inbox SELECT 1 WHERE 0; ALTER TABLE inbox RENAME TO mail; INSERT INTO mail VALUES (1)"
    ]
  ])("is refused if the script reaches the table %s", (_, earlier, script) => {
    expect(() => inMemory([earlier]).migrate([script])).toThrow("could run out; use smaller ids")
  })

  it("cannot reach the table through a trigger on a shadow table, which the guards would overlook", () => {
    const database = inMemory([`${create("orders")}; CREATE VIRTUAL TABLE search USING fts5(body)`])
    const script = `CREATE TRIGGER a AFTER INSERT ON search_content BEGIN ${useUpIds("orders")}; END`
    expect(() => database.migrate([script])).toThrow("cannot create triggers on shadow tables")
  })

  it("is guarded against only on the tables that the script may write, however many others there are", () => {
    const tables = Array.from({ length: 20 }, (_, at) => `table_${at}_`)
    const withTrigger = (table: string) =>
      `${create(table)}; CREATE TRIGGER on_${table} AFTER INSERT ON ${table} BEGIN UPDATE ${table} SET id = id; END`
    const database = inMemory(tables.map(withTrigger))
    const exec = vi.spyOn(database.db, "exec")
    database.migrate(["INSERT INTO table_7_ DEFAULT VALUES"])
    const guardedTables = exec.mock.calls.flatMap(
      ([text]) => /^CREATE TEMP TRIGGER .* ON main\."(\w+)"/.exec(text)?.[1] ?? []
    )
    // A guard consists of three triggers.
    expect(guardedTables).toEqual(["table_7_", "table_7_", "table_7_"])
  })

  it("is not assumed for a column whose name only contains that word", () => {
    const database = inMemory(["CREATE TABLE t (is$autoincrement); INSERT INTO t VALUES (1)"])
    expect(database.get`SELECT count(*) AS n FROM t`).toEqual({ n: 1 })
  })

  it("is not assumed when the disk is full during an insert into such a table", () => {
    const database = inMemory([schema])
    database.db.exec("PRAGMA max_page_count = 20")
    const migrate = () => database.migrate(["INSERT INTO s (a) VALUES (zeroblob(1e6))"])
    expect(migrate).toThrow(expect.objectContaining({ errcode: 13 }))
    expect(() => database.commit()).toThrow("database or disk is full")
  })

  it("is not assumed when it copies the largest ids that commands can make", () => {
    const database = inMemory([schema])
    execute(database, "INSERT INTO s (id) VALUES (9000000000000000000), (NULL)")
    database.migrate([
      `CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t SELECT id FROM s;
       DROP TABLE s; ALTER TABLE t RENAME TO s; UPDATE s SET id = id`
    ])
    expect(database.get`SELECT count(*) AS n FROM s`).toEqual({ n: 3 })
  })
})

it("the guards are made again after a migration that has failed", () => {
  const database = inMemory(["CREATE TABLE t (id INTEGER PRIMARY KEY)"])
  execute(database, "INSERT INTO t VALUES (1)")
  expect(() => database.migrate(["INSERT INTO t VALUES (1)"])).toThrow(CommandDefect)
  expect(execute(database, "INSERT INTO t VALUES (9223372036854775807)").error).toMatchObject({
    kind: "Trigger"
  })
})

it.effect("a start with many migrations makes the guards once", () =>
  Effect.gen(function* () {
    const Latest = Notes.define(...[1, 2, 3, 4, 5].map((at) => `ALTER TABLE notes ADD c${at}`))
    const exec = vi.spyOn(DatabaseSync.prototype, "exec")
    yield* Effect.provide(
      Latest.use(({ Add }) => Effect.andThen(Add(), Add())),
      Latest.layerMemory
    )
    const guards = exec.mock.calls.filter(([text]) => text.startsWith("CREATE TEMP TRIGGER"))
    exec.mockRestore()
    // Two for the rowid, and three for the keys.
    expect(guards).toHaveLength(5)
  })
)

it.each([
  "CREATE VIRTUAL TABLE page USING fts5(body, content = page_content)",
  "CREATE VIRTUAL TABLE page USING fts5(body, content = ''); DROP TABLE page",
  "CREATE VIRTUAL TABLE search USING fts5(body, content = ''); ALTER TABLE search RENAME TO page"
])("a virtual table whose name claims an ordinary table is refused: %s", (script) => {
  const database = inMemory(["CREATE TABLE page_content (body)"])
  expect(() => database.migrate([script])).toThrow("page_content for part of this virtual table")
  expect(execute(database, "INSERT INTO page_content VALUES ('a')")).toEqual({ success: [] })
})
