/** An existing SQLite file becomes a backup, and its schema is compared with a machine's. */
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

/** The state in the backup of a file. */
const importFile = Effect.fnUntraced(
  function* (path: string) {
    const directory = NodePath.dirname(path)
    const backup = yield* Backup.open(
      yield* SqlBackup.fromFile(path, { machine: "test/Shop", migrations: 1, directory })
    )
    return inMemory([], CopyFormat.unwrap(yield* Stream.runCollect(backupStateBytes(backup, "test/Shop"))))
  },
  Effect.scoped,
  Effect.provide(Digest.layerWebCrypto)
)

const write = (script: string) => (path: string) => {
  using db = new DatabaseSync(path, { enableForeignKeyConstraints: false })
  db.exec(script)
}

describe("SqlBackup.fromFile", () => {
  it.effect("has the commits in a WAL, the rowids and the sequences, and changes neither file", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const [live, path] = [NodePath.join(directory, "live.db"), NodePath.join(directory, "app.db")]
      const schema = `CREATE TABLE t (a UNIQUE); CREATE TABLE s (id INTEGER PRIMARY KEY AUTOINCREMENT);
        CREATE VIRTUAL TABLE f USING fts5(a); CREATE VIEW v AS SELECT a FROM t;
        CREATE TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO f VALUES (new.a); END`
      using db = new DatabaseSync(live)
      db.exec(`PRAGMA journal_mode = WAL; ${schema}; INSERT INTO t (rowid, a) VALUES (5, 'red fox');
        INSERT INTO s VALUES (9); DELETE FROM s; ANALYZE`)
      // What a crash leaves.
      for (const end of ["", "-wal"]) NodeFs.copyFileSync(live + end, path + end)
      const readFiles = () => ["", "-wal"].map((end) => NodeFs.readFileSync(path + end))
      const before = readFiles()

      const state = yield* importFile(path)
      assert.deepEqual(readFiles(), before)
      assert.deepEqual(
        { ...state.get`SELECT t.rowid AS id, seq FROM t, f('fox'), sqlite_sequence` },
        { id: 5, seq: 9 }
      )
      assert.isUndefined(state.db.prepare("SELECT 1 FROM sqlite_schema WHERE name GLOB 'sqlite_stat*'").get())
      assert.deepEqual(SchemaComparison.compare(state.db, inMemory([schema]).db), [])
    })
  )

  const damage = (path: string) => {
    write("CREATE TABLE t (a UNIQUE); INSERT INTO t VALUES ('marked')")(path)
    const bytes = NodeFs.readFileSync(path)
    NodeFs.writeFileSync(path, bytes.with(bytes.indexOf("marked"), 0x41))
  }
  const cutOff = (path: string) => {
    write("CREATE TABLE t (a); INSERT INTO t VALUES (zeroblob(50000))")(path)
    NodeFs.truncateSync(path, 20_000)
  }

  it.effect.each<readonly [message: string, create: (path: string) => void]>([
    ["not a database", (path) => NodeFs.writeFileSync(path, "text ".repeat(100))],
    ["no tables", (path) => NodeFs.writeFileSync(path, "")],
    ["it is damaged", damage],
    ["malformed", cutOff],
    ["UTF-8", write("PRAGMA encoding = 'UTF-16'; CREATE TABLE t (a)")],
    ["it has raft_trips", write("CREATE TABLE t (a); CREATE TABLE raft_trips (a)")],
    ["use ABORT", write("CREATE TABLE t (a UNIQUE ON CONFLICT ROLLBACK)")],
    [
      "smaller ids",
      write("CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (9223372036854775807)")
    ],
    [
      "refers to no row",
      write("CREATE TABLE t (id INTEGER PRIMARY KEY, up REFERENCES t); INSERT INTO t VALUES (1, 2)")
    ]
  ])("rejects a file, and leaves no copy: $0", ([message, create]) =>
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
  const compare = (other: string) => SchemaComparison.compare(inMemory([schema]).db, inMemory([other]).db)

  it("ignores how a schema is written", () => {
    const other = `create view [v] as select 'a' as "a";
      CREATE TABLE \`C\` (\`p\` bigint, FOREIGN KEY (\`p\`) REFERENCES \`p\`(\`id\`) ON UPDATE no action ON DELETE cascade);
      ALTER TABLE c ADD n double default 1 check(n>0 /* positive */); CREATE INDEX IF NOT EXISTS "by_p" ON "c"("p");
      CREATE TABLE p (id integer PRIMARY KEY autoincrement NOT NULL, name varchar(9) collate nocase, UNIQUE (name))`
    assert.deepEqual(compare(other), [])
  })

  it.each([
    [
      " AUTOINCREMENT",
      "",
      'the table p is "(id, name) autoincrement" in the database, but "(id, name)" in the migrations'
    ],
    ["n REAL", "n TEXT", 'the column c.n is "REAL DEFAULT 1" in the database, but "TEXT DEFAULT 1"'],
    ["UNIQUE)", "UNIQUE, age)", "the column p.age is only in the migrations"],
    [" UNIQUE", "", "the unique constraint on p (name) is only in the database"],
    [" COLLATE NOCASE", "", "the clause collate nocase of p is only in the database"],
    ["n > 0", "n > 1", "the clause check (n > 1) of c is only in the migrations"],
    ["CASCADE", "RESTRICT", 'the foreign key c (p) is "p (id) ON UPDATE NO ACTION ON DELETE CASCADE"'],
    ["CREATE INDEX", "CREATE UNIQUE INDEX", "the index by_p is"],
    ["'a'", "'A'", "the view v is"]
  ])("names the difference when %s becomes %s", (before, after, difference) =>
    assert.include(compare(schema.replace(before, after)).join("; "), difference)
  )
})
