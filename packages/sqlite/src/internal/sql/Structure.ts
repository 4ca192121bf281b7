/** A database as the state of a `StateMachine`. */
import type * as StateMachine from "@effect-raft/core/StateMachine"
import { type Migration, type Migrations, describeMigration } from "@effect-raft/core/unstable"
import * as ComputedIndexes from "../files/ComputedIndexes.ts"
import * as CopyFormat from "../files/CopyFormat.ts"
import { isFullDisk, messageOf, toStorageError } from "../files/FileErrors.ts"
import * as Files from "../files/Files.ts"
import * as Catalog from "./Catalog.ts"
import { type Database, inMemory, ScriptFailed } from "./Database.ts"
import * as Digest from "./Digest.ts"
import { evaluation } from "./Evaluation.ts"
import * as Functions from "./Functions.ts"
import * as SchemaComparison from "./SchemaComparison.ts"
import { stopwatch } from "./Stopwatch.ts"

export const make = (
  migrations: ReadonlyArray<Migration>,
  functions: Functions.Own = new Map()
): StateMachine.Structure<Database> => ({
  databasePort: {
    ...Files.databasePort(),
    usedBytes: (database) => database.usedBytes(),
    countRows,
    statements: {
      list: (database, limit) => database.stats.list(limit),
      nowMillis: () => stopwatch.now(),
      observe: (database, observer) => void (database.stats.observer = observer)
    },
    evaluation,
    schedule: (database) => database.schedule,
    keys: (database) => database.keys,
    scrub: (database) => database.maintain((db) => Digest.scrub(db, () => database.begin())),
    migrations: makeMigrations(migrations)
  },
  validate: () => validate(migrations, functions),
  snapshot: (database) => CopyFormat.wrap(imageOf(database)),
  restore: () => {
    const chunks: Array<Uint8Array> = []
    return {
      add: (chunk) => void chunks.push(chunk.slice()),
      finish: () => {
        const database = inMemory([], CopyFormat.unwrap(chunks))
        ComputedIndexes.rebuildInMemory(database.db)
        return database
      }
    }
  },
  trackReads: (database, read, onChange) => database.tracker.track(read, onChange),
  digest: (database) => {
    const digest = database.maintain(Digest.compute)
    return () => digest
  }
})

const makeMigrations = (list: ReadonlyArray<Migration>): Migrations<Database> => ({
  list,
  compareSchema: (database, count) => {
    const expected = inMemory(list.slice(0, count).map(({ sql }) => sql)).db
    const differences = SchemaComparison.compare(database.db, expected)
    expected.close()
    return differences
  },
  run: (database, scripts, entry) => {
    try {
      database.migrate(scripts, entry)
      return undefined
    } catch (cause) {
      if (cause instanceof ScriptFailed) return cause.failure
      throw isFullDisk(cause) ? toStorageError("migrate", database.db.location() ?? "memory")(cause) : cause
    }
  }
})

/** Runs the migrations on an empty database, so that most mistakes are found before they are in the log. */
const validate = (migrations: ReadonlyArray<Migration>, functions: Functions.Own): void => {
  const database = inMemory([])
  for (const [at, { name, sql }] of migrations.entries()) {
    try {
      database.migrate([sql])
    } catch (cause) {
      throw new Error(`${describeMigration({ name, position: at + 1 })}: ${messageOf(cause)}`, { cause })
    }
  }
  Functions.checkNames(database.db, functions)
  database.db.close()
}

/**
 * SQLite stores no count, and `count(*)` reads the whole table at once. So it is counted in slices, and not
 * beyond a limit.
 */
const [sliceRows, maxRows] = [2_000, 1_000_000]

function* countRows(database: Database) {
  for (const { name, type, withoutRowid } of Catalog.tablesOf(database.db)) {
    if (type !== "table" || name.startsWith("sqlite_")) continue
    // Only a rowid says where to continue, so other tables get one slice.
    const key = withoutRowid === 1 ? "NULL" : "_rowid_"
    let [rows, isPartial, after] = [0, false, [] as Array<bigint>]
    do {
      const range =
        withoutRowid === 1 ? "" : `${after.length > 0 ? "WHERE _rowid_ > ?" : ""} ORDER BY _rowid_`
      const slice = `SELECT ${key} AS id FROM ${Catalog.quote(name)} ${range} LIMIT ${sliceRows}`
      const { count, last } = database.db
        .prepare(`SELECT count(*) AS count, max(id) AS last FROM (${slice})`, { readBigInts: true })
        .get(...after) as { count: bigint; last: bigint }
      rows += Number(count)
      isPartial = Number(count) === sliceRows
      after = [last]
      yield { name, rows, isPartial }
    } while (isPartial && withoutRowid === 0 && rows < maxRows)
  }
}

/** Bytes 18 and 19 of a SQLite file are 2 if it has a WAL, which a database in memory cannot have. */
const imageOf = (database: Database): Uint8Array => {
  // A file is committed only with a position. But of a restored database in memory, `serialize` sees only
  // commits.
  if (database.db.prepare("PRAGMA journal_mode").get()?.["journal_mode"] !== "wal") database.commit()
  return database.db.serialize().fill(1, 18, 20)
}
