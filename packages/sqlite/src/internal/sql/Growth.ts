/**
 * Finds out whether a command makes the rows grow. While the database is over its quota, `Database` refuses
 * such a command with `QuotaExceeded`, unless the command is exempt (see `ApplyMeta.overQuota`).
 *
 * The number of pages differs between nodes, so temporary triggers count the bytes of the values instead.
 * These triggers are among the `Guards`. They exist only while the database is over its quota, on all nodes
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

const addFunction = `${reservedPrefix}grow`

export interface Counter {
  /** The bytes that the running command has added, minus those that it has removed. */
  bytes: number
}

/**
 * Registers the SQL function with which the triggers add to `counter`. The function must not refer to the
 * connection: SQLite holds it outside the heap, so the connection would never be garbage collected.
 */
export const install = (db: DatabaseSync, counter: Counter): void =>
  db.function(addFunction, (bytes) => {
    counter.bytes += Number(bytes)
    return counter.bytes
  })

/**
 * Creates the counting triggers on all tables; `Catalog.dropGuards` removes them. A row that REPLACE deletes
 * is not subtracted, because that deletion runs no trigger.
 */
export const watch = (db: DatabaseSync, counter: Counter): Watch => {
  const tables = Catalog.tablesOf(db)
  for (const [at, { name, type }] of tables.entries())
    if (type === "table" && name !== "sqlite_sequence") createTriggers(db, name, at)

  // A virtual table cannot have a trigger. Instead we look at its shadow tables, in which it keeps its data,
  // and count one new row for each whose highest rowid has risen. In SQL, -9e999 is minus infinity. Adding
  // 0.0 makes the rowid a float, because `node:sqlite` would refuse to read an integer above 2^53 as a
  // number.
  const lookups = tables
    .filter(({ name, type }) => type === "shadow" && /_(content|docsize|rowid)$/.test(name))
    .map(({ name }) =>
      db.prepare(`SELECT ifnull(max(_rowid_), -9e999) + 0.0 AS highest FROM ${Catalog.quote(name)}`)
    )
  const readHighestRowids = () => lookups.map((lookup) => Number(lookup.get()?.["highest"]))
  return () => {
    counter.bytes = 0
    const highestBefore = readHighestRowids()
    return () => {
      const newShadowRows = readHighestRowids().filter((rowid, at) => rowid > highestBefore[at]!).length
      return counter.bytes + fixedBytes * newShadowRows > 0
    }
  }
}

/** `tableIndex` makes the names of the triggers unique. */
const createTriggers = (db: DatabaseSync, table: string, tableIndex: number): void => {
  const columns = Catalog.storedColumnsOf(db, table)
  // Each column is added by its own statement, because one sum could exceed SQLite's limit on expression
  // depth.
  const countRow = (sign: "" | "-", row: "new" | "old") =>
    [`${fixedBytes}`, ...columns.map((column) => toSizeExpression(`${row}.${column}`))]
      .map((bytes) => `SELECT ${addFunction}(${sign}${bytes});`)
      .join("")
  const addNewRow = countRow("", "new")
  const subtractOldRow = countRow("-", "old")
  const bodies = { INSERT: addNewRow, UPDATE: addNewRow + subtractOldRow, DELETE: subtractOldRow }
  for (const [event, body] of Object.entries(bodies))
    db.exec(
      `CREATE TEMP TRIGGER ${addFunction}_${tableIndex}_${event} AFTER ${event} ON main.${Catalog.quote(table)} BEGIN ${body} END`
    )
}

const toSizeExpression = (value: string): string =>
  `iif(typeof(${value}) IN ('text', 'blob'), octet_length(${value}), ${fixedBytes})`
