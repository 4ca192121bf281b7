/**
 * Reads and writes the counters of AUTOINCREMENT tables, for `RebuildCheck` and its models. A table's counter
 * is the largest id that it has ever had, and SQLite keeps it in the table `sqlite_sequence`.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Autoincrement from "./Autoincrement.ts"

/**
 * The counter of each table with AUTOINCREMENT. The tables' names have passed through `foldCase`, because a
 * migration may create the table `orders` again as `Orders`, which is the same name to SQLite.
 */
export type Counters = ReadonlyMap<string, bigint>

/** Puts a name into lower case as SQLite does, which ignores the case of ASCII letters only. */
const foldCase = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())

export const read = (db: DatabaseSync): Counters =>
  new Map(Autoincrement.listTables(db).map((table) => [foldCase(table), readOne(db, table)]))

/** A table that has never had a row has no entry in `sqlite_sequence`, and gets a counter of 0. */
const readOne = (db: DatabaseSync, table: string): bigint => {
  const select = db.prepare("SELECT seq FROM sqlite_sequence WHERE name = ?", { readBigInts: true })
  const row = select.get(table) as { readonly seq: bigint } | undefined
  return BigInt(row?.seq ?? 0)
}

export const write = (db: DatabaseSync, table: string, counter: bigint): void => {
  db.prepare("DELETE FROM sqlite_sequence WHERE name = ? COLLATE NOCASE").run(table)
  // SQLite finds the entry only under the exact spelling of the table's name, so take that from the schema.
  db.prepare(
    "INSERT INTO sqlite_sequence SELECT name, ? FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE"
  ).run(counter, table)
}
