/** A database as the state of a `StateMachine`. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as CopyFormat from "../files/CopyFormat.ts"
import * as Files from "../files/Files.ts"
import * as Catalog from "./Catalog.ts"
import { type Database, inMemory } from "./Database.ts"
import * as Digest from "./Digest.ts"
import { evaluation } from "./Evaluation.ts"
import * as Functions from "./Functions.ts"
import * as SchemaComparison from "./SchemaComparison.ts"

/** `scripts` has the first schema, and then the migration to each later version. `own` is the position of this version's. */
export const make = (
  scripts: ReadonlyArray<string>,
  own = scripts.length - 1,
  functions: Functions.Own = new Map()
): StateMachine.Structure<Database> => ({
  onDisk: {
    ...Files.onDisk(scripts[0]!),
    compareSchema: (database, version) => {
      const expected = inMemory(scripts.slice(0, version + 1)).db
      const differences = SchemaComparison.compare(database.db, expected)
      expected.close()
      return differences
    },
    usedBytes: (database) => database.usedBytes(),
    countRows,
    evaluation,
    scrub: (database) => database.maintain((db) => Digest.scrub(db, () => database.begin())),
    migrations: {
      scripts,
      run: (database, given, meta) => database.migrate(given, meta, meta.machineVersion + 1)
    }
  },
  signature: `${own === 0 ? "the schema" : "the migration"} with the hash ${StateMachine.digestOf(new TextEncoder().encode(scripts[own]))}`,
  // On an empty database, so that most mistakes in a script are found before it is in the log.
  validate: () => {
    const { db } = inMemory(scripts)
    Functions.checkNames(db, functions)
    db.close()
  },
  snapshot: (database) => CopyFormat.wrap(imageOf(database)),
  restore: () => {
    const chunks: Array<Uint8Array> = []
    return {
      add: (chunk) => void chunks.push(chunk.slice()),
      finish: () => inMemory([], CopyFormat.unwrap(chunks))
    }
  },
  trackReads: (database, read) => database.tracker.track(read),
  digest: (database) => {
    const digest = database.maintain(Digest.compute)
    return () => digest
  }
})

/** SQLite stores no count, and `count(*)` reads the whole table at once. So it is counted in slices, and not beyond a limit. */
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
  // A file is committed only with a position. But of a restored database in memory, `serialize` sees only commits.
  if (database.db.prepare("PRAGMA journal_mode").get()?.["journal_mode"] !== "wal") database.commit()
  return database.db.serialize().fill(1, 18, 20)
}
