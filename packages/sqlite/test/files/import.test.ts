/**
 * Tests the two steps by which an existing SQLite database becomes the state of a SQL machine.
 * `SqlBackup.fromFile` turns a real file into a backup, and `SchemaComparison` checks that its schema is the
 * one that the state machine's migrations would have built.
 */
import * as Backup from "@effect-raft/core/Backup"
import { backupStateBytes } from "@effect-raft/core/unstable"
import { assert, describe, it } from "@effect/vitest"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as SchemaComparison from "../../src/internal/sql/SchemaComparison.ts"
import * as SqlBackup from "../../src/SqlBackup.ts"
import { namesIn, temporaryDirectory } from "../support/Files.ts"

/** Turns a SQLite file into a backup, and loads the database in that backup into memory. */
const importFile = Effect.fnUntraced(
  function* (path: string) {
    const directory = NodePath.dirname(path)
    const backup = yield* Backup.open(
      yield* SqlBackup.fromFile(path, { machine: "test/Shop", migrations: 1, directory })
    )
    const chunks = yield* Stream.runCollect(backupStateBytes(backup, "test/Shop"))
    return inMemory([], CopyFormat.unwrap(chunks))
  },
  Effect.scoped,
  Effect.provide(Digest.layerWebCrypto)
)

/** Returns a function that creates a SQLite file with this script, which may violate foreign keys. */
const createWith = (script: string) => (path: string) => {
  using db = new DatabaseSync(path, { enableForeignKeyConstraints: false })
  db.exec(script)
}

describe("SqlBackup.fromFile", () => {
  /** `t` has only a hidden rowid, `s` has a sequence, and a trigger copies `t` into a full-text table. */
  const schema = `CREATE TABLE t (a UNIQUE); CREATE TABLE s (id INTEGER PRIMARY KEY AUTOINCREMENT);
        CREATE VIRTUAL TABLE f USING fts5(a); CREATE VIEW v AS SELECT a FROM t;
        CREATE TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO f VALUES (new.a); END`
  const fileSuffixes = ["", "-wal"]

  /**
   * Creates a database whose commits are all still in its write-ahead log (WAL), as after a crash, and
   * returns its path. `t` has one row with the rowid 5. `s` is empty, but its sequence is at 9.
   */
  const createCrashedDatabase = Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const livePath = NodePath.join(directory, "live.db")
    const path = NodePath.join(directory, "app.db")
    using db = new DatabaseSync(livePath)
    db.exec(`PRAGMA journal_mode = WAL; ${schema}; INSERT INTO t (rowid, a) VALUES (5, 'red fox');
        INSERT INTO s VALUES (9); DELETE FROM s; ANALYZE`)
    // Closing the connection empties the WAL, so the files are copied while it is open.
    for (const suffix of fileSuffixes) NodeFs.copyFileSync(livePath + suffix, path + suffix)
    return path
  })

  it.effect("keeps the commits in a WAL, with their schema, rowids, full-text index and sequences", () =>
    Effect.gen(function* () {
      const state = yield* importFile(yield* createCrashedDatabase)
      assert.deepEqual(
        { ...state.get`SELECT t.rowid AS id, seq FROM t, f('fox'), sqlite_sequence` },
        { id: 5, seq: 9 }
      )
      assert.deepEqual(SchemaComparison.compare(state.db, inMemory([schema]).db), [])
    })
  )

  it.effect("changes neither the file nor its WAL", () =>
    Effect.gen(function* () {
      const path = yield* createCrashedDatabase
      const readFiles = () => fileSuffixes.map((suffix) => NodeFs.readFileSync(path + suffix))
      const before = readFiles()
      yield* importFile(path)
      assert.deepEqual(readFiles(), before)
    })
  )

  // With the statistics, SQLite would choose other query plans than in the application's tests.
  it.effect("drops the statistics of ANALYZE", () =>
    Effect.gen(function* () {
      const state = yield* importFile(yield* createCrashedDatabase)
      assert.isUndefined(state.db.prepare("SELECT 1 FROM sqlite_schema WHERE name GLOB 'sqlite_stat*'").get())
    })
  )

  /** Changes the first letter of a row's value to "A", so that the row no longer matches its index. */
  const createDamaged = (path: string) => {
    createWith("CREATE TABLE t (a UNIQUE); INSERT INTO t VALUES ('marked')")(path)
    const bytes = NodeFs.readFileSync(path)
    NodeFs.writeFileSync(path, bytes.with(bytes.indexOf("marked"), "A".charCodeAt(0)))
  }

  /** Cuts the file off in the middle of a large value. */
  const createTruncated = (path: string) => {
    createWith("CREATE TABLE t (a); INSERT INTO t VALUES (zeroblob(50000))")(path)
    NodeFs.truncateSync(path, 20_000)
  }

  it.effect.each<{ what: string; create: (path: string) => void; message: string }>([
    {
      what: "a text file",
      create: (path) => NodeFs.writeFileSync(path, "text ".repeat(100)),
      message: "not a database"
    },
    { what: "an empty file", create: (path) => NodeFs.writeFileSync(path, ""), message: "no tables" },
    { what: "a row that its index lacks", create: createDamaged, message: "it is damaged" },
    { what: "a truncated file", create: createTruncated, message: "malformed" },
    {
      what: "a database in UTF-16",
      create: createWith("PRAGMA encoding = 'UTF-16'; CREATE TABLE t (a)"),
      message: "UTF-8"
    },
    // Names that begin with raft_ belong to the node.
    {
      what: "a table with a reserved name",
      create: createWith("CREATE TABLE t (a); CREATE TABLE raft_trips (a)"),
      message: "it has raft_trips"
    },
    // A ROLLBACK would also undo the other commands in the node's transaction.
    {
      what: "ON CONFLICT ROLLBACK",
      create: createWith("CREATE TABLE t (a UNIQUE ON CONFLICT ROLLBACK)"),
      message: "use ABORT"
    },
    // After the largest possible rowid, SQLite would choose random ones.
    {
      what: "the largest rowid",
      create: createWith(
        "CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (9223372036854775807)"
      ),
      message: "smaller ids"
    },
    {
      what: "a violated foreign key",
      create: createWith(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, up REFERENCES t); INSERT INTO t VALUES (1, 2)"
      ),
      message: "refers to no row"
    }
  ])("rejects $what, and leaves no copy", ({ create, message }) =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const path = NodePath.join(directory, "app.db")
      create(path)
      const error = yield* Effect.flip(importFile(path))
      assert.deepEqual([error._tag, namesIn(directory)], ["ImportRejected", ["app.db"]])
      assert.include(error.message, message)
    })
  )
})

describe("the comparison of schemas", () => {
  const schema = `CREATE TABLE p (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT COLLATE NOCASE UNIQUE);
    CREATE TABLE c (p INT REFERENCES p ON DELETE CASCADE, n REAL DEFAULT 1 CHECK (n > 0));
    CREATE INDEX by_p ON c (p); CREATE VIEW v AS SELECT 'a' AS a`
  /** Lists the differences between a database with `schema` and migrations that build `other`. */
  const compare = (other: string) => SchemaComparison.compare(inMemory([schema]).db, inMemory([other]).db)

  it("ignores case, quotes, comments, equivalent type names and the order of statements", () => {
    const other = `create view [v] as select 'a' as "a";
      CREATE TABLE \`C\` (\`p\` bigint, FOREIGN KEY (\`p\`) REFERENCES \`p\`(\`id\`) ON UPDATE no action ON DELETE cascade);
      ALTER TABLE c ADD n double default 1 check(n>0 /* positive */); CREATE INDEX IF NOT EXISTS "by_p" ON "c"("p");
      CREATE TABLE p (id integer PRIMARY KEY autoincrement NOT NULL, name varchar(9) collate nocase, UNIQUE (name))`
    assert.deepEqual(compare(other), [])
  })

  // Each case has a part of `schema`, what the migrations have in its place, and the expected report.
  it.each([
    {
      before: " AUTOINCREMENT",
      after: "",
      difference:
        'the table p is "(id, name) autoincrement" in the database, but "(id, name)" in the migrations'
    },
    {
      before: "n REAL",
      after: "n TEXT",
      difference: 'the column c.n is "REAL DEFAULT 1" in the database, but "TEXT DEFAULT 1"'
    },
    { before: "UNIQUE)", after: "UNIQUE, age)", difference: "the column p.age is only in the migrations" },
    { before: " UNIQUE", after: "", difference: "the unique constraint on p (name) is only in the database" },
    {
      before: " COLLATE NOCASE",
      after: "",
      difference: "the clause collate nocase of p is only in the database"
    },
    {
      before: "n > 0",
      after: "n > 1",
      difference: "the clause check (n > 1) of c is only in the migrations"
    },
    {
      before: "CASCADE",
      after: "RESTRICT",
      difference: 'the foreign key c (p) is "p (id) ON UPDATE NO ACTION ON DELETE CASCADE"'
    },
    { before: "CREATE INDEX", after: "CREATE UNIQUE INDEX", difference: "the index by_p is" },
    { before: "'a'", after: "'A'", difference: "the view v is" }
  ])("names the difference when $before becomes $after", ({ after, before, difference }) =>
    assert.include(compare(schema.replace(before, after)).join("; "), difference)
  )
})
