/**
 * Makes the _models_ on which `RebuildCheck` tries migrations. A model is a database in memory that has the
 * schema of a real one, given AUTOINCREMENT counters, and hardly any rows. Making one reads only a few rows
 * of the real database, however large that is. The caller must close the model.
 */
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Counters from "./Counters.ts"
import * as Errors from "./Errors.ts"
import * as Sqlite from "./Sqlite.ts"

/** The most rows that are looked up for one table, because a chain of references can be arbitrarily long. */
const maxLookupsPerTable = 100

export const makeEmpty = (db: DatabaseSync, counters: Counters.Counters): DatabaseSync =>
  make(db, counters, [])

/**
 * Makes a model with the newest row of each table in `counters`, and with the rows that those refer to.
 * Returns `undefined` if a row can't be copied. That happens if a generated column was added after the row,
 * and its expression fails for that row.
 */
export const makeWithNewestRows = (
  db: DatabaseSync,
  counters: Counters.Counters
): DatabaseSync | undefined => {
  try {
    return make(db, counters, [...counters.keys()])
  } catch (cause) {
    // A fault is a problem of this node, such as a failing disk, and not one of the row.
    if (Errors.isFault(cause)) throw cause
    return undefined
  }
}

const make = (
  db: DatabaseSync,
  counters: Counters.Counters,
  tablesWithRow: ReadonlyArray<string>
): DatabaseSync => {
  const model = new (Sqlite.load().DatabaseSync)(":memory:")
  try {
    fill(db, model, counters, tablesWithRow)
    return model
  } catch (cause) {
    model.close()
    throw cause
  }
}

const fill = (
  db: DatabaseSync,
  model: DatabaseSync,
  counters: Counters.Counters,
  tablesWithRow: ReadonlyArray<string>
): void => {
  // The rows are copied unchecked, because each arrives before the rows that it refers to.
  model.exec("PRAGMA temp_store = MEMORY; PRAGMA foreign_keys = OFF; PRAGMA ignore_check_constraints = ON")
  const objects = Catalog.listObjects(db)
  const tables = objects.filter(({ type }) => type === "table")
  const indexesViewsAndTriggers = objects.filter(({ type }) => type !== "table")

  for (const { sql } of tables) model.exec(sql)
  // The rows are copied before the triggers exist, which would otherwise fire.
  for (const table of tablesWithRow) copyNewestRow(db, model, table)
  for (const { sql } of indexesViewsAndTriggers) model.exec(sql)
  for (const [table, counter] of counters) Counters.write(model, table, counter)
  model.exec("PRAGMA ignore_check_constraints = OFF")
}

type Row = Record<string, SQLInputValue>

/** A query that finds at most one row of a table, through an index. */
interface Lookup {
  readonly table: string
  /** What follows `SELECT * FROM table`. */
  readonly clause: string
  readonly parameters: ReadonlyArray<SQLInputValue>
}

/**
 * Copies a table's newest row, and the rows that it refers to, directly or through each other. A script may
 * join those, and the check of the foreign keys at its end needs them.
 */
const copyNewestRow = (db: DatabaseSync, model: DatabaseSync, table: string): void => {
  const queue: Array<Lookup> = [{ table, clause: "ORDER BY _rowid_ DESC LIMIT 1", parameters: [] }]
  for (let count = 0; count < maxLookupsPerTable; count++) {
    const lookup = queue.shift()
    if (lookup === undefined) return
    const row = findRow(db, lookup)
    if (row === undefined) continue
    // If the model already has the row, its references have been queued before.
    const isNew = insertRow(model, lookup.table, row)
    if (isNew) queue.push(...listReferences(db, lookup.table, row))
  }
}

const findRow = (db: DatabaseSync, { clause, parameters, table }: Lookup): Row | undefined =>
  db.prepare(`SELECT * FROM ${Catalog.quote(table)} ${clause}`, { readBigInts: true }).get(...parameters)

/** Returns false if the model already has the row. */
const insertRow = (model: DatabaseSync, table: string, row: Row): boolean => {
  // This pragma leaves out generated columns, which can't be inserted.
  const columns = model
    .prepare("SELECT name FROM pragma_table_info(?)")
    .all(table)
    .map(({ name }) => String(name))
  const names = columns.map(Catalog.quote).join()
  const placeholders = columns.map(() => "?").join()
  const { changes } = model
    .prepare(`INSERT OR IGNORE INTO ${Catalog.quote(table)} (${names}) VALUES (${placeholders})`)
    .run(...columns.map((column) => row[column]!))
  return changes > 0
}

/** One column of a foreign key. The columns of a composite key have the same `keyId`. */
type KeyColumn = {
  readonly keyId: number
  readonly column: string
  readonly parentTable: string
  readonly parentColumn: string
}

/**
 * Selects the `KeyColumn`s of a table. A key that names no parent columns, as in `REFERENCES guests`, refers
 * to the parent's primary key. Its columns are then matched by position, which `seq` counts from 0 and `pk`
 * from 1. SQLite also accepts a key whose parent is missing or is not an ordinary table. Those are left out.
 */
const selectKeyColumns = `
  SELECT fk.id AS keyId, fk."from" AS "column", fk."table" AS parentTable, parent.name AS parentColumn
  FROM pragma_foreign_key_list(?) AS fk
  JOIN pragma_table_info(fk."table") AS parent
    ON iif(fk."to" IS NULL, parent.pk = fk.seq + 1, parent.name = fk."to" COLLATE NOCASE)
  WHERE fk."table" COLLATE NOCASE IN (SELECT name FROM pragma_table_list WHERE type = 'table')`

/** One lookup for each foreign key of the table, which finds the row that `row` refers to. */
const listReferences = (db: DatabaseSync, table: string, row: Row): ReadonlyArray<Lookup> => {
  const keyColumns = db.prepare(selectKeyColumns).all(table) as Array<KeyColumn>
  const foreignKeys = Map.groupBy(keyColumns, ({ keyId }) => keyId).values()
  return Array.from(foreignKeys, (columns) => {
    const conditions = columns.map(({ parentColumn }) => `${Catalog.quote(parentColumn)} = ?`)
    return {
      table: columns[0]!.parentTable,
      clause: `WHERE ${conditions.join(" AND ")} LIMIT 1`,
      parameters: columns.map(({ column }) => row[column] ?? null)
    }
  })
}
