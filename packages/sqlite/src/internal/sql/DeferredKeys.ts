/**
 * Checks deferred foreign keys at the end of a command. SQLite checks them at COMMIT, which comes many
 * commands later.
 *
 * SQLite counts the open violations, but `node:sqlite` cannot read that count, and `foreign_key_check` reads
 * whole tables. So a probe makes it visible: after the insertion of a parent row, SQLite reads the child
 * table only if the count is not 0.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"

const [parent, child, onRead] = ["parent", "child", "on_read"].map((name) => Rules.reservedPrefix + name)

export interface Probe {
  reads: number
}

/**
 * Not in `makeCheck`, because a callback that refers to the connection would keep it from being collected.
 */
export const install = (db: DatabaseSync, probe: Probe): void =>
  db.function(onRead!, { deterministic: true }, (_id) => {
    probe.reads += 1
    return null
  })

/**
 * Returns a function that says whether a key is violated, or `undefined` if no key is deferred. Call it
 * outside a savepoint.
 */
export const makeCheck = (db: DatabaseSync, probe: Probe): (() => boolean) | undefined => {
  if (!Catalog.definitionsOf(db).some(({ sql }) => /\bINITIALLY\s+DEFERRED\b/i.test(Rules.mask(sql))))
    return undefined
  db.exec(`
    CREATE TEMP TABLE IF NOT EXISTS ${parent} (id INTEGER PRIMARY KEY);
    CREATE TEMP TABLE IF NOT EXISTS ${child} (
      id INTEGER PRIMARY KEY, parent AS (${onRead}(id)) REFERENCES ${parent} DEFERRABLE INITIALLY DEFERRED
    );
    INSERT OR IGNORE INTO ${child} (id) VALUES (1)`)
  const [insert, clear] = [
    db.prepare(`INSERT INTO ${parent} VALUES (1)`),
    db.prepare(`DELETE FROM ${parent}`)
  ]
  return () => {
    const before = probe.reads
    insert.get()
    const isViolated = probe.reads > before
    clear.get()
    return isViolated
  }
}

/** Sets the count of open violations to 0, so that the next commit succeeds. The rows stay as they are. */
export const forgetViolations = (db: DatabaseSync): void => db.exec("PRAGMA defer_foreign_keys = OFF")
