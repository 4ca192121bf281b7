/**
 * Checks and copies an existing SQLite database, for `SqlBackup.fromFile`. Such a database was not built by a
 * state machine's migrations, so it has to pass the checks that they would have had to pass. Everything here
 * is synchronous, and throws an `Error` whose message tells the user why the file is rejected.
 */
import type { DatabaseSync, DatabaseSyncOptions } from "node:sqlite"
import * as Catalog from "../sql/Catalog.ts"
import { inMemory } from "../sql/Database.ts"
import { scrubTable } from "../sql/ScrubTable.ts"
import { selectDropScript } from "../sql/NodeTables.ts"
import * as ForeignKeys from "../sql/ForeignKeys.ts"
import * as Migration from "../sql/Migration.ts"
import { reservedNameRefusal } from "../sql/Rules.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import * as Position from "./Position.ts"

/**
 * Copies the last commit of `source`, even if that is still in its WAL, into the empty file `target`. The
 * result looks like the copy of a node's database, so `Copies.serve` can turn it into a snapshot. Throws if
 * the database cannot be the state of a SQL machine.
 */
export const copy = (source: string, target: string): void => {
  // The source must not change. A connection that may write would move the WAL into the file when it closes.
  withConnection(source, { readOnly: true, timeout: 10_000 }, (db) => {
    // The original is checked, because the copy might just lack the rows of a damaged page, and look intact.
    const result = String(db.prepare("PRAGMA integrity_check(1)").get()?.["integrity_check"])
    if (result !== "ok") throw new Error(`it is damaged: ${result.replaceAll("\n", " ")}`)
    requestAutoVacuum(db)
    db.prepare("VACUUM INTO ?").run(target)
  })
  withConnection(target, {}, (db) => {
    // With the statistics of ANALYZE, SQLite would choose other query plans than in tests and in
    // `SqlMachine.fullScans`.
    db.exec(`DROP TABLE IF EXISTS sqlite_stat1; DROP TABLE IF EXISTS sqlite_stat4`)
    // If the file comes from a node's directory, it has that node's own tables, whose reserved names
    // `checkRules` would refuse.
    db.exec(`DROP TABLE IF EXISTS ${scrubTable}; ${Position.drop}`)
    db.exec(String(db.prepare(selectDropScript).get()?.["script"]))
    checkRules(db)
    db.exec(Position.create)
  })
}

/**
 * Makes the next `VACUUM INTO` give its copy incremental auto-vacuum, which a node needs to shrink its file.
 * The pragma is run only for a file that has pages and no auto-vacuum. There it writes nothing, so it works
 * on a read-only connection.
 */
const requestAutoVacuum = (db: DatabaseSync): void => {
  const query = "SELECT 1 FROM pragma_auto_vacuum, pragma_page_count WHERE auto_vacuum = 0 AND page_count > 0"
  const lacksAutoVacuum = db.prepare(query).get() !== undefined
  if (lacksAutoVacuum) db.exec("PRAGMA auto_vacuum = INCREMENTAL")
}

const withConnection = (
  path: string,
  options: DatabaseSyncOptions,
  use: (db: DatabaseSync) => void
): void => {
  const db = new (Sqlite.load().DatabaseSync)(path, options)
  try {
    use(db)
  } finally {
    db.close()
  }
}

/** Throws unless the schema and the rows are such that migrations could have created them. */
const checkRules = (db: DatabaseSync): void => {
  if (db.prepare("PRAGMA encoding").get()?.["encoding"] !== "UTF-8")
    throw new Error("its encoding is not UTF-8; convert it with sqlite3's .dump command")
  for (const { name } of db.prepare("SELECT name FROM sqlite_schema").all() as Array<{ name: string }>)
    if (Catalog.isReserved(name)) throw new Error(`it has ${name}, but ${reservedNameRefusal}`)
  const objects = Catalog.listObjects(db)
  if (objects.length === 0) throw new Error("it has no tables")
  // Running the schema as a migration of an empty database applies all rules for SQL to it. The line break
  // keeps a comment at the end of a definition from swallowing the semicolon.
  const schemaScript = objects.map(({ sql }) => sql).join("\n;")
  inMemory([schemaScript]).db.close()
  // That database has no rows, so the checks of rows run on the copy.
  ForeignKeys.check(db)
  Migration.checkRowids(db)
}
