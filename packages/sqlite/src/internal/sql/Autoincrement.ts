/**
 * Keeps a migration or an imported database from using up the ids of an AUTOINCREMENT table. Commands have
 * `Catalog.guardRowids`.
 *
 * SQLite reports used-up ids as SQLITE_FULL, with the message of a full disk. The first is the same on all
 * nodes and the second is not, and nothing tells them apart afterwards. So the ids never get that far, and
 * SQLITE_FULL always stops the node.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"

/**
 * Commands count on from 9e18 at most, and a migration must be able to copy their rows. Nobody can count from
 * here to 2^63.
 */
const maxId = "9.1e18"

const toReason = (table: string) => `AUTOINCREMENT of ${table} could run out; use smaller ids`

const listTables = (db: DatabaseSync) =>
  Catalog.tablesOf(db)
    .filter(({ name, type }) => type === "table" && Catalog.hasAutoincrement(db, name))
    .map(({ name }) => ({ name, key: Catalog.keyColumnsOf(db, name)[0]! }))

/** Throws if a table has a larger id, or has had one. */
export const check = (db: DatabaseSync): void => {
  for (const { key, name } of listTables(db)) {
    const text = `SELECT 1 FROM sqlite_sequence WHERE name = ? AND seq > ${maxId}
      UNION ALL SELECT 1 FROM ${Catalog.quote(name)} WHERE ${key} > ${maxId}`
    if (db.prepare(text).get(name) !== undefined) throw new Error(toReason(name))
  }
}

/**
 * Refuses larger ids until `Catalog.dropGuards`. A check afterwards would be too late, because one statement
 * can both insert the largest id and ask for the next. The triggers run before the write, because
 * AUTOINCREMENT also counts a row that is then ignored.
 *
 * SQLite evaluates an inserted id again after those triggers, and `random()` may then make it a different
 * one. So another trigger sees the written row, and the returned function, to be called after each statement,
 * finds an ignored one.
 */
export const guard = (db: DatabaseSync): (() => void) => {
  const tables = listTables(db)
  for (const [at, { key, name }] of tables.entries())
    for (const [kind, event] of ["BEFORE INSERT", "AFTER INSERT", "BEFORE UPDATE"].entries())
      db.exec(
        `CREATE TEMP TRIGGER ${Rules.reservedPrefix}${at}_${kind} ${event} ON main.${Catalog.quote(name)}
         WHEN new.${key} > ${maxId} BEGIN SELECT RAISE(ABORT, '${toReason(name).replaceAll("'", "''")}'); END`
      )
  const findTable =
    tables.length === 0 ? undefined : db.prepare(`SELECT name FROM sqlite_sequence WHERE seq > ${maxId}`)
  return () => {
    const found = findTable?.get()
    if (found !== undefined) throw new Error(toReason(String(found["name"])))
  }
}
