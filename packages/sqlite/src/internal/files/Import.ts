/** Checks and copies a database that no node has written. */
import type { DatabaseSync, DatabaseSyncOptions } from "node:sqlite"
import * as Catalog from "../sql/Catalog.ts"
import { inMemory } from "../sql/Database.ts"
import { scrubTable } from "../sql/ScrubTable.ts"
import { selectDropScript } from "../sql/NodeTables.ts"
import * as ForeignKeys from "../sql/ForeignKeys.ts"
import * as Migration from "../sql/Migration.ts"
import { reservedNames } from "../sql/Rules.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import * as Position from "./Position.ts"

/**
 * Copies the last commit of `source`, also one in its WAL, into the empty file `target`, which is then like
 * the copy of a node's database. Throws if a machine could not have it as its state.
 */
export const copy = (source: string, target: string): void => {
  // A connection that may write would move the WAL into the file when it closes.
  withConnection(source, { readOnly: true, timeout: 10_000 }, (db) => {
    // Of the original, because a copy may leave out the rows of a damaged page.
    const result = String(db.prepare("PRAGMA integrity_check(1)").get()?.["integrity_check"])
    if (result !== "ok") throw new Error(`it is damaged: ${result.replaceAll("\n", " ")}`)
    // For a file with pages and without auto-vacuum this writes nothing, and applies to the copy.
    if (
      db
        .prepare(
          "SELECT 1 FROM pragma_auto_vacuum, pragma_page_count WHERE auto_vacuum = 0 AND page_count > 0"
        )
        .get()
    )
      db.exec("PRAGMA auto_vacuum = INCREMENTAL")
    db.prepare("VACUUM INTO ?").run(target)
  })
  withConnection(target, {}, (db) => {
    // Statistics would make the plans differ from those in tests and in `fullScans`.
    db.exec(`DROP TABLE IF EXISTS sqlite_stat1; DROP TABLE IF EXISTS sqlite_stat4`)
    // A file from a node's directory has these tables.
    db.exec(`DROP TABLE IF EXISTS ${scrubTable}; ${Position.drop}`)
    db.exec(String(db.prepare(selectDropScript).get()?.["script"]))
    checkRules(db)
    db.exec(Position.create)
  })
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

/** What a migration checks. */
const checkRules = (db: DatabaseSync): void => {
  if (db.prepare("PRAGMA encoding").get()?.["encoding"] !== "UTF-8")
    throw new Error("its encoding is not UTF-8; convert it with sqlite3's .dump command")
  for (const { name } of db.prepare("SELECT name FROM sqlite_schema").all() as Array<{ name: string }>)
    if (Catalog.isReserved(name)) throw new Error(`it has ${name}, but ${reservedNames}`)
  const objects = Catalog.listObjects(db)
  if (objects.length === 0) throw new Error("it has no tables")
  inMemory([objects.map(({ sql }) => sql).join("\n;")]).db.close()
  ForeignKeys.check(db)
  Migration.checkRowids(db)
}
