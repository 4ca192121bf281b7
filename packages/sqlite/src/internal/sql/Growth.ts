/**
 * Counts by how many bytes a command makes the rows grow, while the database is over its quota. Pages differ
 * between nodes, so temporary triggers count the values instead. They exist only for that time, on all nodes
 * alike.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import { reservedPrefix } from "./Rules.ts"

/** Resets the count before a command. The returned function says whether the rows have grown since then. */
export type Watch = () => () => boolean

/**
 * The size that is counted for each row, and for each number or NULL in it. It is fixed, so that incrementing
 * a counter never counts as growth.
 */
const fixedBytes = 8

const add = `${reservedPrefix}grow`

export interface Counter {
  bytes: number
}

/**
 * Registers the SQL function with which the triggers add to `counter`. The function must not refer to the
 * connection: SQLite holds it outside the heap, so the connection would never be garbage collected.
 */
export const install = (db: DatabaseSync, counter: Counter): void =>
  db.function(add, (bytes) => (counter.bytes += Number(bytes)))

/**
 * Creates the counting triggers on all tables; `Catalog.dropGuards` removes them. A row that REPLACE deletes
 * is not subtracted, because that deletion runs no trigger.
 */
export const watch = (db: DatabaseSync, counter: Counter): Watch => {
  const tables = Catalog.tablesOf(db)
  for (const [at, { name, type }] of tables.entries())
    if (type === "table" && name !== "sqlite_sequence") createTriggers(db, name, at)

  // A virtual table cannot have a trigger. Instead, one new row is counted for each of its shadow tables
  // whose highest rowid has risen.
  const lookups = tables
    .filter(({ name, type }) => type === "shadow" && /_(content|docsize|rowid)$/.test(name))
    .map(({ name }) =>
      db.prepare(`SELECT ifnull(max(_rowid_), -9e999) + 0.0 AS highest FROM ${Catalog.quote(name)}`)
    )
  const readHighest = () => lookups.map((lookup) => Number(lookup.get()?.["highest"]))
  return () => {
    counter.bytes = 0
    const before = readHighest()
    return () => counter.bytes + fixedBytes * readHighest().filter((id, at) => id > before[at]!).length > 0
  }
}

const createTriggers = (db: DatabaseSync, table: string, number: number): void => {
  const columns = Catalog.storedColumnsOf(db, table)
  // Each column is added by its own statement, because one sum could exceed SQLite's limit on expression
  // depth.
  const change = (sign: string, row: string) =>
    [`${fixedBytes}`, ...columns.map((column) => sizeOf(`${row}.${column}`))]
      .map((bytes) => `SELECT ${add}(${sign}${bytes});`)
      .join("")
  const [added, removed] = [change("", "new"), change("-", "old")]
  for (const [event, body] of Object.entries({ INSERT: added, UPDATE: added + removed, DELETE: removed }))
    db.exec(
      `CREATE TEMP TRIGGER ${add}_${number}_${event} AFTER ${event} ON main.${Catalog.quote(table)} BEGIN ${body} END`
    )
}

const sizeOf = (value: string): string =>
  `iif(typeof(${value}) IN ('text', 'blob'), octet_length(${value}), ${fixedBytes})`
