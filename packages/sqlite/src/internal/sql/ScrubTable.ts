/**
 * The table in which `Digest` keeps its progress, for the modules that must not import the hashing, such as
 * the child's.
 */
import type { DatabaseSync } from "node:sqlite"
import { reservedPrefix } from "./Rules.ts"

/** Its rows are the hashes of the last pass and of this one, and then the cursor, if this one has begun. */
export const scrubTable = `${reservedPrefix}scrub`

/** After a migration the cursor may be no key of its table. Run it in the migration's transaction. */
export const restartPass = (db: DatabaseSync): void => {
  if (db.prepare("SELECT 1 FROM sqlite_schema WHERE name = ?").get(scrubTable) !== undefined)
    db.exec(`DELETE FROM ${scrubTable} WHERE rowid > 2`)
}
