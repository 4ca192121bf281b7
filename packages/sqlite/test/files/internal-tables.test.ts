/** The node's own tables appear nowhere among those of the machine. */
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

const schema = `CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT, up REFERENCES orders DEFERRABLE INITIALLY DEFERRED);
  CREATE VIRTUAL TABLE words USING fts5(text)`
const structure = Structure.make([{ sql: schema }])
const databasePort = structure.databasePort!
const rows = 2_500

const listInternal = (db: DatabaseSync) =>
  db
    .prepare("SELECT name FROM pragma_table_list WHERE name GLOB 'raft_*' ORDER BY name")
    .all()
    .map(({ name }) => name)

/** A database that is large enough to be scrubbed, and has the temporary tables too. */
const makeUsedDatabase = () => {
  const database = inMemory([schema])
  command(database, { index: 1, timestampMillis: 0 }, (sql) => {
    for (let row = 0; row < rows; row++) sql.run`INSERT INTO orders DEFAULT VALUES`
    return {}
  })
  database.schedule.insert({ id: "a", key: "k", group: "g", dueMillis: 1, value: Buffer.from("a secret") })
  databasePort.scrub!(database)
  database.db.exec(Position.create)
  database.commit()
  expect(listInternal(database.db)).toEqual([
    "raft_child",
    "raft_parent",
    "raft_position",
    "raft_rows_schedule",
    "raft_scrub"
  ])
  return database
}

it("a node that starts on a used database finds no difference from its schema", () => {
  expect(databasePort.migrations!.compareSchema(makeUsedDatabase(), 1)).toEqual([])
})

it("the dashboard counts only the rows of the machine's tables", () => {
  const counts = Array.from(databasePort.countRows!(makeUsedDatabase()), (table) => [table.name, table.rows])
  expect(Object.fromEntries(counts)).toEqual({ orders: rows })
})

it.effect("the export of a used database has its rows and no internal table", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const path = NodePath.join(directory, "shop.db")
    const database = makeUsedDatabase()
    // As in every copy that a node serves.
    database.db.exec(Position.drop)
    const machines = [{ name: "test/Shop", sessionBytes: 0, scheduleBytes: 0 }]
    const header = { snapshot: { machines } } as unknown as Backup.BackupHeader
    const contents = Stream.fromIterable(structure.snapshot(database))
    yield* SqlBackup.toFile({ header, contents, digest: () => new Uint8Array() }, path)
    expect(namesIn(directory)).toEqual(["shop.db"])
    expect(NodeFs.readFileSync(path).includes("a secret")).toBe(false)
    using db = new DatabaseSync(path)
    expect(listInternal(db)).toEqual([])
    expect(db.prepare("SELECT count(*) AS rows FROM orders").get()).toEqual({ rows })
  }).pipe(Effect.provide(Digest.layerWebCrypto))
)

it.effect("the import of a node's file has its rows and no internal table", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const path = NodePath.join(directory, "state.db")
    NodeFs.writeFileSync(path, makeUsedDatabase().db.serialize())
    const backup = yield* Backup.open(
      yield* SqlBackup.fromFile(path, { machine: "test/Shop", migrations: 1, directory })
    )
    const chunks = yield* Stream.runCollect(backupStateBytes(backup, "test/Shop"))
    const imported = inMemory([], CopyFormat.unwrap(chunks))
    expect(listInternal(imported.db)).toEqual([])
    expect(imported.get`SELECT count(*) AS rows FROM orders`).toEqual({ rows })
  }).pipe(Effect.provide(Digest.layerWebCrypto))
)
