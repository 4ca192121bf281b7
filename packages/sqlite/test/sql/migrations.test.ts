/**
 * What the script of a migration does to a database, and what happens when it fails. The tests use real
 * in-memory SQLite databases, and all but one need no node. `inMemory(scripts)` creates a database with these
 * migrations.
 *
 * A migration can go wrong in two ways:
 *
 * - It _fails_ in the same way on every node. It is then undone, and `migrate` throws a `CommandDefect`.
 * - It meets a _fault_, such as a full disk, which other nodes need not have. The database then throws that
 *   error at every commit, so the node stops.
 *
 * _Guards_ are the temporary triggers that a database creates for itself, for example to refuse too large
 * ids.
 */
import * as Result from "effect/Result"
import { CommandDefect } from "@effect-raft/core/StateMachine"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { DatabaseSync } from "node:sqlite"
import { vi } from "vitest"
import { type Database, inMemory } from "../../src/internal/sql/Database.ts"
import * as Notes from "../support/Notes.ts"
import { command } from "../support/Commands.ts"

/**
 * Runs one statement as a command. Returns its rows as `success`, or a violated constraint as `error`.
 */
const runCommand = (database: Database, text: string) =>
  command(database, {}, (sql) => ({ success: sql.execute(text) }))

/** 2^63 - 1, the largest id that SQLite has. */
const largestId = "9223372036854775807"

// A migration runs with foreign keys off, and they are checked at its end. Otherwise, dropping a table in
// order to rebuild it would be refused, or would delete or change the rows that refer to it.
describe.each(["NO ACTION", "RESTRICT", "CASCADE", "SET NULL"])(
  "a foreign key with ON DELETE %s",
  (action) => {
    /** A new database in which ann's boss is bob, and post 7 is by ann. */
    const makeDatabase = () =>
      inMemory([
        `CREATE TABLE users (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, boss INT REFERENCES users (id) ON DELETE ${action});
       CREATE TABLE posts (id INTEGER PRIMARY KEY, author INT REFERENCES users (id) ON DELETE ${action});
       INSERT INTO users VALUES (1, 'ann', 2), (2, 'bob', NULL); INSERT INTO posts VALUES (7, 1)`
      ])
    /**
     * A script that makes `users.name` NOT NULL, in the form that drizzle-kit generates: it copies the rows
     * to a new table, which then replaces the old one. `where` selects the rows to copy.
     */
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
    const insertPostOfMissingUser = "INSERT INTO posts VALUES (8, 9)"
    const readAll = (database: Database) => [
      database.all`SELECT * FROM users`,
      database.all`SELECT * FROM posts`
    ]

    it.each([
      ["as drizzle-kit generates it", rebuild()],
      ["within BEGIN and COMMIT", `BEGIN; ${rebuild()} COMMIT`],
      [
        "as in SQLite's manual",
        rebuild()
          .replace("=OFF;", "=OFF; begin immediate transaction;")
          // In a replacement, `$&` stands for the text that it replaces.
          .replace(
            "PRAGMA foreign_keys=ON",
            `PRAGMA foreign_key_check; PRAGMA main.foreign_key_check("posts"); END TRANSACTION; $&`
          )
      ],
      ["without the PRAGMAs", rebuild().replaceAll(/PRAGMA \S+;/g, "")],
      ["with deferred keys", rebuild().replaceAll("foreign_keys=OFF", "defer_foreign_keys = on")]
    ])(
      "rebuilding a table %s keeps all rows, and commands must obey the constraints afterwards",
      (_, script) => {
        const database = makeDatabase()
        database.migrate([script])
        database.commit()
        expect(readAll(database)).toEqual(readAll(makeDatabase()))
        expect(runCommand(database, "INSERT INTO users (id) VALUES (3)").error).toMatchObject({
          kind: "NotNull"
        })
        expect(runCommand(database, insertPostOfMissingUser).error).toMatchObject({
          kind: "ForeignKey"
        })
      }
    )

    it("a rebuild fails and changes nothing if it leaves out a row that another row refers to", () => {
      const database = makeDatabase()
      expect(() => database.migrate([rebuild("WHERE id = 2")])).toThrow(
        "the row of posts with rowid 7 refers to no row of users"
      )
      database.commit()
      expect(readAll(database)).toEqual(readAll(makeDatabase()))
      expect(runCommand(database, insertPostOfMissingUser).error).toMatchObject({ kind: "ForeignKey" })
    })

    it.each([
      "CREATE TABLE kept AS SELECT * FROM users; DELETE FROM users; INSERT INTO users SELECT * FROM kept",
      "REPLACE INTO users VALUES (1, 'ann', 2)"
    ])(
      "deleting and reinserting a row changes no row that refers to it, even with foreign_keys = ON: %s",
      (text) => {
        const database = makeDatabase()
        database.migrate([`PRAGMA foreign_keys = ON; ${text}`])
        expect(readAll(database)).toEqual(readAll(makeDatabase()))
      }
    )

    it.each([
      "DELETE FROM users WHERE id = 1",
      "ALTER TABLE posts ADD editor INT DEFAULT 9 REFERENCES users"
    ])(
      "a reference to a missing row fails the migration, and the error says that nothing cascades: %s",
      (text) => {
        const database = makeDatabase()
        expect(() => database.migrate([text])).toThrow(/refers to no row of users.*nothing cascades/)
        expect(readAll(database)).toEqual(readAll(makeDatabase()))
      }
    )
  }
)

it("a full disk during a migration is a fault of the database, and not a failure of the migration", () => {
  const database = inMemory(["CREATE TABLE t (a)"])
  // SQLite reports a full disk beyond 10 pages, which are far less than the 1 MB that the migration inserts.
  database.db.exec("PRAGMA max_page_count = 10")
  const migrate = () => database.migrate(["INSERT INTO t VALUES (zeroblob(1e6))"])
  expect(migrate).toThrow("database or disk is full")
  expect(migrate).not.toThrow(CommandDefect)
  expect(() => database.commit()).toThrow("database or disk is full")
})

// When an AUTOINCREMENT table runs out of ids, SQLite reports SQLITE_FULL, just as for a full disk. That
// would count as a fault, and stop every node. So guards refuse huge ids before it comes to that.
describe("the guard against using up the ids of AUTOINCREMENT", () => {
  const schema =
    "CREATE TABLE s (id INTEGER PRIMARY KEY AUTOINCREMENT, a UNIQUE); INSERT INTO s VALUES (1, 1)"

  it.each([
    `INSERT INTO s (id) VALUES (${largestId}); INSERT INTO s (id) VALUES (NULL)`,
    `INSERT INTO s (id) VALUES (${largestId} - 1), (NULL), (NULL)`,
    `INSERT OR IGNORE INTO s VALUES (${largestId}, 1), (NULL, 2)`,
    `UPDATE s SET rowid = ${largestId}; INSERT INTO s (id) VALUES (NULL)`,
    `UPDATE s SET id = ${largestId} - 1`,
    `DELETE FROM s; CREATE TABLE "it's" (n INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO "it's" VALUES (${largestId}), (NULL)`,
    `CREATE TABLE t (n); CREATE TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO s (id) VALUES (new.n), (NULL); END;
     INSERT INTO t VALUES (${largestId})`
  ])("makes the migration fail and change nothing, without a fault: %s", (script) => {
    const database = inMemory([schema])
    expect(() => database.migrate([script])).toThrow(CommandDefect)
    expect(() => database.migrate([script])).toThrow("could run out; use smaller ids")
    // The database still works, and its counter continues after the one row that it had.
    expect(runCommand(database, "INSERT INTO s (id) VALUES (NULL) RETURNING id")).toEqual({
      success: [{ id: 2 }]
    })
  })

  // SQLite evaluates an id once for a BEFORE trigger, and again for the row. So with `random()`, the trigger
  // may see a small id although the row gets the largest.
  it.each([
    ["for a row that is ignored", "INSERT OR IGNORE INTO s VALUES (ID, 1); INSERT INTO s (id) VALUES (NULL)"],
    [
      "inside a trigger",
      `CREATE TABLE t (n); CREATE TRIGGER copy AFTER INSERT ON t
       BEGIN INSERT INTO s (id) VALUES (ID); INSERT INTO s (id) VALUES (NULL); END; INSERT INTO t VALUES (1)`
    ]
  ])("prevents a fault if the script chooses the largest id at random, %s", (_, script) => {
    // Each of these databases draws the same random numbers. Looking at another bit each time gives different
    // sequences of choices.
    const failures: Array<unknown> = []
    for (let bit = 0; bit < 16; bit++) {
      const withRandomId = script.replace("ID", `iif(random() & ${2 ** bit}, ${largestId}, 7)`)
      const result = Result.try(() => inMemory([schema]).migrate([withRandomId]))
      if (Result.isFailure(result)) failures.push(result.failure)
    }
    expect(failures.length).toBeGreaterThan(0)
    for (const failure of failures) expect(failure).toBeInstanceOf(CommandDefect)
  })

  // One statement takes the largest id and asks for the next, so only a guard on the table prevents
  // SQLITE_FULL.
  const useUpIds = (table: string) => `INSERT INTO ${table} (id) VALUES (${largestId}), (NULL)`
  const create = (table: string) => `CREATE TABLE ${table} (id INTEGER PRIMARY KEY AUTOINCREMENT)`

  // Only the tables that a script may write get guards, and they are found by searching the text of the
  // script and of triggers for their names. These cases try to escape that search.
  it.each([
    ["with its name in another letter case", create("Orders"), useUpIds("oRDERS")],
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
  ])("refuses a script that reaches the table %s", (_, earlierMigration, script) => {
    expect(() => inMemory([earlierMigration]).migrate([script])).toThrow("could run out; use smaller ids")
  })

  // A virtual table keeps its data in _shadow tables_, which it writes although the script doesn't name them.
  it("cannot be bypassed by a trigger on a shadow table, because SQLite refuses to create one", () => {
    const database = inMemory([`${create("orders")}; CREATE VIRTUAL TABLE search USING fts5(body)`])
    const script = `CREATE TRIGGER a AFTER INSERT ON search_content BEGIN ${useUpIds("orders")}; END`
    expect(() => database.migrate([script])).toThrow("cannot create triggers on shadow tables")
  })

  it("is created only for the table that the script writes, and not for 19 others", () => {
    // The final underscore keeps one name from being a part of another, as `table_1` would be of `table_10`.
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

  it("is not confused by a column whose name contains the word autoincrement", () => {
    const database = inMemory(["CREATE TABLE t (is$autoincrement); INSERT INTO t VALUES (1)"])
    expect(database.get`SELECT count(*) AS n FROM t`).toEqual({ n: 1 })
  })

  it("leaves it a fault if the disk is really full during an insert into such a table", () => {
    const database = inMemory([schema])
    database.db.exec("PRAGMA max_page_count = 20")
    const migrate = () => database.migrate(["INSERT INTO s (a) VALUES (zeroblob(1e6))"])
    const sqliteFull = 13
    expect(migrate).toThrow(expect.objectContaining({ errcode: sqliteFull }))
    expect(() => database.commit()).toThrow("database or disk is full")
  })

  it("lets a migration copy the largest ids that commands can make", () => {
    const database = inMemory([schema])
    // A command may choose an id of up to 9e18, from which AUTOINCREMENT then counts on.
    runCommand(database, "INSERT INTO s (id) VALUES (9000000000000000000), (NULL)")
    database.migrate([
      `CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t SELECT id FROM s;
       DROP TABLE s; ALTER TABLE t RENAME TO s; UPDATE s SET id = id`
    ])
    expect(database.get`SELECT count(*) AS n FROM s`).toEqual({ n: 3 })
  })
})

describe("the guards for commands", () => {
  it("after a failed migration, the guards still refuse a command that inserts the largest rowid", () => {
    const database = inMemory(["CREATE TABLE t (id INTEGER PRIMARY KEY)"])
    // The first command creates the guards, and the migration drops them.
    runCommand(database, "INSERT INTO t VALUES (1)")
    expect(() => database.migrate(["INSERT INTO t VALUES (1)"])).toThrow(CommandDefect)
    expect(runCommand(database, `INSERT INTO t VALUES (${largestId})`).error).toMatchObject({
      kind: "Trigger"
    })
  })

  it.effect("a node that starts with six migrations and runs two commands creates its guards only once", () =>
    Effect.gen(function* () {
      // `Notes.define` makes a SQL machine whose first migration creates the table `notes`. These five
      // follow.
      const Latest = Notes.define(...[1, 2, 3, 4, 5].map((at) => `ALTER TABLE notes ADD c${at}`))
      const exec = vi.spyOn(DatabaseSync.prototype, "exec")
      yield* Effect.provide(
        Latest.use(({ Add }) => Effect.andThen(Add(), Add())),
        Latest.layerMemory
      )
      const guards = exec.mock.calls.filter(([text]) => text.startsWith("CREATE TEMP TRIGGER"))
      exec.mockRestore()
      // The one table has two triggers that refuse the largest rowid, and three that report its written rows.
      expect(guards).toHaveLength(5)
    })
  )
})

// SQLite would take `page_content` for a shadow table of the virtual table `page`, and make it read-only.
it.each([
  "CREATE VIRTUAL TABLE page USING fts5(body, content = page_content)",
  "CREATE VIRTUAL TABLE page USING fts5(body, content = ''); DROP TABLE page",
  "CREATE VIRTUAL TABLE search USING fts5(body, content = ''); ALTER TABLE search RENAME TO page"
])("a migration fails if its virtual table would make an ordinary table read-only: %s", (script) => {
  const database = inMemory(["CREATE TABLE page_content (body)"])
  expect(() => database.migrate([script])).toThrow("page_content for part of this virtual table")
  expect(runCommand(database, "INSERT INTO page_content VALUES ('a')")).toEqual({ success: [] })
})
