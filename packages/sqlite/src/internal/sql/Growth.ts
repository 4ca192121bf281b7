/**
 * Counts by how many bytes a command makes the rows grow, while the database is over its quota. Pages differ
 * between nodes, so temporary triggers count the values instead. They exist only for that time, on all nodes
 * alike.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import { reservedPrefix } from "./Rules.ts"

/** Call it before a command. The returned function says whether the rows have grown since. */
export type Watch = () => () => boolean

/** What a row and a number count, so that a row of NULLs is not free, and a counter can pass 9. */
const fixedBytes = 8

const add = `${reservedPrefix}grow`

export interface Counter {
  bytes: number
}

/** A connection holds its functions outside the heap, so this one must not lead back to it. */
export const install = (db: DatabaseSync, counter: Counter): void =>
  db.function(add, (bytes) => (counter.bytes += Number(bytes)))

/**
 * `Catalog.dropGuards` ends it. A row that REPLACE removes is not subtracted, because that runs no trigger.
 */
export const watch = (db: DatabaseSync, counter: Counter): Watch => {
  const tables = Catalog.tablesOf(db)
  for (const [at, { name, type }] of tables.entries())
    if (type === "table" && name !== "sqlite_sequence") createTriggers(db, name, at)

  // A virtual table cannot have a trigger. It counts as one row more if its highest rowid rises.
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
  // A statement for each column, because the depth of an expression is limited.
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
