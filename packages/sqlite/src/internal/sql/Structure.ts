/**
 * Presents a SQLite `Database` to the core as the state of a `StateMachine`. The core's `Structure` and
 * `DatabasePort` describe what each member must do. Most of them only delegate to other files of this
 * package.
 */
import type * as StateMachine from "@effect-raft/core/StateMachine"
import { type Migration, type Migrations, describeMigration } from "@effect-raft/core/unstable"
import * as ComputedIndexes from "../files/ComputedIndexes.ts"
import * as CopyFormat from "../files/CopyFormat.ts"
import { isFullDisk, messageOf, toStorageError } from "../files/FileErrors.ts"
import * as Files from "../files/Files.ts"
import * as Catalog from "./Catalog.ts"
import type { ListedMigration } from "./CounterTrial.ts"
import { type Database, inMemory, ScriptFailed } from "./Database.ts"
import * as Digest from "./Digest.ts"
import { evaluation } from "./Evaluation.ts"
import * as Functions from "./Functions.ts"
import * as RebuildCheck from "./RebuildCheck.ts"
import * as SchemaComparison from "./SchemaComparison.ts"
import { stopwatch } from "./Stopwatch.ts"

export const make = (
  migrations: ReadonlyArray<ListedMigration>,
  functions: Functions.Own = new Map()
): StateMachine.Structure<Database> => ({
  databasePort: {
    ...Files.databasePort(),
    usedBytes: (database) => database.usedBytes(),
    countRows,
    statements: {
      list: (database, limit) => database.stats.list(limit),
      nowMillis: () => stopwatch.now(),
      observe: (database, observer) => {
        database.stats.observer = observer
      }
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
        // The snapshot may come from a version of SQLite that computes different index entries.
        ComputedIndexes.rebuildInMemory(database.db)
        return database
      }
    }
  },
  trackReads: (database, read, onChange) => database.tracker.track(read, onChange),
  digest: (database) => {
    // `Digest.compute` reads a bounded number of rows, so the work need not be split over several calls.
    const digest = database.maintain(Digest.compute)
    return () => digest
  }
})

const makeMigrations = (list: ReadonlyArray<ListedMigration>): Migrations<Database> => ({
  list,
  findIdReuse: (database, count, rows) => RebuildCheck.findIdReuse(database.db, list.slice(count), rows),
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
      // A `ScriptFailed` happens on every node alike, so it is a result. Anything else stops this node.
      if (cause instanceof ScriptFailed) return cause.failure
      throw isFullDisk(cause) ? toStorageError("migrate", database.db.location() ?? "memory")(cause) : cause
    }
  }
})

/**
 * Runs the migrations on an empty database, so that most errors in them are found before they are in the log.
 * Also checks the names of the state machine's SQL functions. Throws at the first problem.
 */
const validate = (migrations: ReadonlyArray<Migration>, functions: Functions.Own): void => {
  const database = inMemory([])
  for (const [at, { name, refusal, sql }] of migrations.entries()) {
    try {
      database.migrate([sql])
    } catch (cause) {
      const error = `${describeMigration({ name, position: at + 1 })}: ${refusal ?? messageOf(cause)}`
      throw new Error(error + blameRefused(migrations.slice(0, at)), { cause })
    }
  }
  Functions.checkNames(database.db, functions)
  database.db.close()
}

/**
 * A migration may fail because it needs a table from the ignored text of an earlier one. This names that one.
 */
const blameRefused = (earlier: ReadonlyArray<Migration>): string => {
  const at = earlier.findIndex(({ refusal }) => refusal !== undefined)
  if (at < 0) return ""
  const { name, refusal } = earlier[at]!
  return `. The cause may be ${describeMigration({ name, position: at + 1 })}: ${refusal}`
}

/** How many rows `countRows` counts in one step. */
const sliceRows = 2_000

/** `countRows` stops counting a table at this many rows. */
const maxCountedRows = 1_000_000

/**
 * Counts the rows of each table, for the dashboard. SQLite stores no count, and `count(*)` would block the
 * node while it reads the whole table. So this counts one slice at a time, and yields the table's total so
 * far after each.
 */
function* countRows(database: Database) {
  for (const { name, type, withoutRowid } of Catalog.tablesOf(database.db)) {
    if (type !== "table" || name.startsWith("sqlite_")) continue
    const hasRowid = withoutRowid === 0
    let rows = 0
    let afterRowid: bigint | undefined
    while (true) {
      const { count, last } = countSlice(database, name, hasRowid, afterRowid)
      rows += Number(count)
      const isPartial = Number(count) === sliceRows
      yield { name, rows, isPartial }
      // The next slice begins after a rowid, so a table without rowids gets only one slice.
      if (!isPartial || !hasRowid || rows >= maxCountedRows) break
      afterRowid = last
    }
  }
}

/**
 * Counts up to `sliceRows` rows after `afterRowid`, or from the start. `last` is the highest rowid among
 * them.
 */
const countSlice = (database: Database, table: string, hasRowid: boolean, afterRowid: bigint | undefined) => {
  const key = hasRowid ? "_rowid_" : "NULL"
  const condition = afterRowid === undefined ? "" : "WHERE _rowid_ > ?"
  const values = afterRowid === undefined ? [] : [afterRowid]
  const range = hasRowid ? `${condition} ORDER BY _rowid_` : ""
  const slice = `SELECT ${key} AS id FROM ${Catalog.quote(table)} ${range} LIMIT ${sliceRows}`
  return database.db
    .prepare(`SELECT count(*) AS count, max(id) AS last FROM (${slice})`, { readBigInts: true })
    .get(...values) as { count: bigint; last: bigint }
}

/** The database as the bytes of a SQLite file, in a form that can be opened in memory. */
const imageOf = (database: Database): Uint8Array => {
  // For an in-memory database that was restored from a snapshot, `serialize` sees only what is committed. So
  // an in-memory database is committed first. A file must not be, because each of its commits must record the
  // position in the log.
  const isFile = database.db.prepare("PRAGMA journal_mode").get()?.["journal_mode"] === "wal"
  if (!isFile) database.commit()
  // Bytes 18 and 19 of the header are 2 if the file has a WAL, which an in-memory database cannot have. Set
  // both to 1, which means a rollback journal.
  return database.db.serialize().fill(1, 18, 20)
}
