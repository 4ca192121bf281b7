/**
 * Checks deferred foreign keys at the end of a command. SQLite itself checks them at COMMIT, but one
 * transaction spans many commands, so that would be too late to fail the command that is at fault. The check
 * is one of the `Guards`.
 *
 * SQLite counts the violations that are still unresolved, but `node:sqlite` cannot read that count, and
 * `foreign_key_check` reads whole tables. So we observe the count with a _probe_: a pair of temporary tables,
 * a parent and a child. When a parent row is inserted, SQLite searches the child table for violations that
 * the new row resolves, but only if the count is not 0. The child's foreign key is a generated column that
 * calls a function of ours, which tells us whether that search has happened.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"
import * as SqlText from "./SqlText.ts"

const parentTable = `${Rules.reservedPrefix}parent`
const childTable = `${Rules.reservedPrefix}child`
const onReadFunction = `${Rules.reservedPrefix}on_read`

export interface Probe {
  /** How often SQLite has computed the foreign key of the child table's only row. */
  reads: number
}

/**
 * Registers the SQL function that counts the reads of the child table. It returns NULL, so the child row
 * refers to no parent, and is never a violation itself.
 *
 * This is separate from `makeCheck`, because the callback must not refer to the connection. SQLite holds the
 * callback outside the heap, so the connection would never be garbage collected.
 */
export const install = (db: DatabaseSync, probe: Probe): void =>
  db.function(onReadFunction, { deterministic: true }, (_id) => {
    probe.reads += 1
    return null
  })

/**
 * Creates the probe, and returns a function that says whether a deferred foreign key is violated now. If the
 * schema has no deferred key, it creates nothing, and returns `undefined`.
 *
 * Call `makeCheck` outside any savepoint, because a rollback would remove the probe's tables.
 */
export const makeCheck = (db: DatabaseSync, probe: Probe): (() => boolean) | undefined => {
  const hasDeferredKey = Catalog.definitionsOf(db).some(({ sql }) =>
    /\bINITIALLY\s+DEFERRED\b/i.test(SqlText.mask(sql))
  )
  if (!hasDeferredKey) return undefined
  db.exec(`
    CREATE TEMP TABLE IF NOT EXISTS ${parentTable} (id INTEGER PRIMARY KEY);
    CREATE TEMP TABLE IF NOT EXISTS ${childTable} (
      id INTEGER PRIMARY KEY, parent AS (${onReadFunction}(id)) REFERENCES ${parentTable} DEFERRABLE INITIALLY DEFERRED
    );
    INSERT OR IGNORE INTO ${childTable} (id) VALUES (1)`)
  const insertParent = db.prepare(`INSERT INTO ${parentTable} VALUES (1)`)
  const deleteParent = db.prepare(`DELETE FROM ${parentTable}`)
  return () => {
    const readsBefore = probe.reads
    insertParent.get()
    // This comes before the deletion, which searches the child table whatever the count is.
    const isViolated = probe.reads > readsBefore
    deleteParent.get()
    return isViolated
  }
}

/**
 * Sets SQLite's count of unresolved violations to 0, so that the next commit succeeds. The rows stay as they
 * are.
 */
export const forgetViolations = (db: DatabaseSync): void => db.exec("PRAGMA defer_foreign_keys = OFF")
