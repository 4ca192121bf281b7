/**
 * The table in which `Digest` keeps its progress. A large database is _scrubbed_: hashed a slice at a time,
 * in repeated _passes_ over all its rows. This file is separate from `Digest` because the child process needs
 * it, and must not import the hashing code.
 */
import type { DatabaseSync } from "node:sqlite"
import { reservedPrefix } from "./Rules.ts"

/**
 * It has a single column. Row 1 is the hash of the last complete pass, and row 2 is the running hash of the
 * current pass. If that pass has begun, the remaining rows are its cursor: the name of a table, and the key
 * of the last row that was hashed.
 */
export const scrubTable = `${reservedPrefix}scrub`

/**
 * Deletes the cursor, so that the next slice starts at the first table again. Call it in the transaction of a
 * migration, which may change the cursor's table so that the cursor is no longer a valid key.
 */
export const restartPass = (db: DatabaseSync): void => {
  const hasTable = db.prepare("SELECT 1 FROM sqlite_schema WHERE name = ?").get(scrubTable) !== undefined
  if (hasTable) db.exec(`DELETE FROM ${scrubTable} WHERE rowid > 2`)
}
