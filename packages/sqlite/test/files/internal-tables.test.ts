/**
 * A node keeps _internal_ tables, whose names begin with `raft_`, in the same database as the application's.
 * They must not show up in a comparison of schemas, in the dashboard's counts of rows, or in an exported or
 * imported file. The tests use an in-memory database without a node.
 */
import * as Backup from "@effect-raft/core/Backup"
import { backupStateBytes } from "@effect-raft/core/unstable"
import { expect, it } from "@effect/vitest"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as CopyFormat from "../../src/internal/files/CopyFormat.ts"
import * as Position from "../../src/internal/files/Position.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import * as Structure from "../../src/internal/sql/Structure.ts"
import * as SqlBackup from "../../src/SqlBackup.ts"
import { command } from "../support/Commands.ts"
import { namesIn, temporaryDirectory } from "../support/Files.ts"

// The deferred foreign key makes the connection create the temporary tables `raft_parent` and `raft_child`.
const schema = `CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT, up REFERENCES orders DEFERRABLE INITIALLY DEFERRED);
  CREATE VIRTUAL TABLE words USING fts5(text)`
const structure = Structure.make([{ sql: schema }])
const databasePort = structure.databasePort!
/** A database with more than 2,000 rows is _scrubbed_: its digest is computed a slice at a time. */
const rows = 2_500

const listInternalTables = (db: DatabaseSync) =>
  db
    .prepare("SELECT name FROM pragma_table_list WHERE name GLOB 'raft_*' ORDER BY name")
    .all()
    .map(({ name }) => name)

/** Makes a database with `rows` orders, and with the internal tables that a node's work leaves in it. */
const makeUsedDatabase = () => {
  const database = inMemory([schema])
  command(database, { index: 1, timestampMillis: 0 }, (sql) => {
    for (let row = 0; row < rows; row++) sql.run`INSERT INTO orders DEFAULT VALUES`
    return {}
  })
  // These three create the tables for the schedule, the progress of the scrub, and the position in the log.
  database.schedule.insert({ id: "a", key: "k", group: "g", dueMillis: 1, value: Buffer.from("a secret") })
  databasePort.scrub!(database)
  database.db.exec(Position.create)
  database.commit()
  expect(listInternalTables(database.db)).toEqual([
    "raft_child",
    "raft_parent",
    "raft_position",
    "raft_rows_schedule",
    "raft_scrub"
  ])
  return database
}

it("internal tables do not count as a difference from the schema of the migrations", () => {
  const appliedMigrations = 1
  expect(databasePort.migrations!.compareSchema(makeUsedDatabase(), appliedMigrations)).toEqual([])
})

it("the counts of rows for the dashboard include only the application's tables", () => {
  // `countRows` yields a running total after each slice of a table, so the last one for a name counts.
  const counts = Array.from(databasePort.countRows!(makeUsedDatabase()), (table) => [table.name, table.rows])
  expect(Object.fromEntries(counts)).toEqual({ orders: rows })
})

it.effect(
  "a file exported from a backup has the application's rows, and no trace of the internal tables",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const path = NodePath.join(directory, "shop.db")
      const database = makeUsedDatabase()
      // Build a backup by hand, with only the fields that `toFile` reads. No backup has the position's table.
      database.db.exec(Position.drop)
      const machines = [{ name: "test/Shop", sessionBytes: 0, scheduleBytes: 0 }]
      const header = { snapshot: { machines } } as unknown as Backup.BackupHeader
      const contents = Stream.fromIterable(structure.snapshot(database))
      yield* SqlBackup.toFile({ header, contents, digest: () => new Uint8Array() }, path)

      expect(namesIn(directory)).toEqual(["shop.db"])
      // The value from the schedule is not even left in a free page.
      expect(NodeFs.readFileSync(path).includes("a secret")).toBe(false)
      using db = new DatabaseSync(path)
      expect(listInternalTables(db)).toEqual([])
      expect(db.prepare("SELECT count(*) AS rows FROM orders").get()).toEqual({ rows })
    }).pipe(Effect.provide(Digest.layerWebCrypto))
)

it.effect("a backup imported from a node's file has the application's rows, and no internal table", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const path = NodePath.join(directory, "state.db")
    NodeFs.writeFileSync(path, makeUsedDatabase().db.serialize())
    const backup = yield* Backup.open(
      yield* SqlBackup.fromFile(path, { machine: "test/Shop", migrations: 1, directory })
    )
    const chunks = yield* Stream.runCollect(backupStateBytes(backup, "test/Shop"))
    const imported = inMemory([], CopyFormat.unwrap(chunks))
    expect(listInternalTables(imported.db)).toEqual([])
    expect(imported.get`SELECT count(*) AS rows FROM orders`).toEqual({ rows })
  }).pipe(Effect.provide(Digest.layerWebCrypto))
)
