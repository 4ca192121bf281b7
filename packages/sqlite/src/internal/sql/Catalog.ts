/** The tables of a database, and the triggers that guard their rowids. */
import type { DatabaseSync } from "node:sqlite"
import * as Rules from "./Rules.ts"

export const quote = (name: string): string => `"${name.replaceAll('"', '""')}"`

export interface Table {
  readonly name: string
  readonly type: "table" | "shadow" | "virtual" | "view"
  readonly withoutRowid: 0 | 1
}

export const isReserved = (name: string): boolean => name.toLowerCase().startsWith(Rules.reservedPrefix)

/** The tables of the state machine, ordered by name. */
export const tablesOf = (db: DatabaseSync): ReadonlyArray<Table> =>
  (
    db
      .prepare(
        `SELECT name, type, wr AS withoutRowid FROM pragma_table_list WHERE schema = 'main' AND name <> 'sqlite_schema' ORDER BY name`
      )
      .all() as unknown as Array<Table>
  ).filter(({ name }) => !isReserved(name))

/** The statements that have made the schema, by the names of their objects. */
export const definitionsOf = (db: DatabaseSync) =>
  db
    .prepare("SELECT tbl_name AS name, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY sqlite_schema.name")
    .all() as Array<{
    readonly name: string
    readonly sql: string
  }>

/** The state machine's tables, indexes, views and triggers, in an order in which they can be made again. */
export const listObjects = (db: DatabaseSync) =>
  (
    db
      .prepare(
        `SELECT type, name, sql FROM sqlite_schema WHERE sql NOT NULL AND name NOT GLOB 'sqlite_*'
       AND name NOT IN (SELECT name FROM pragma_table_list WHERE type = 'shadow') ORDER BY type <> 'table', rowid`
      )
      .all() as Array<{ readonly type: string; readonly name: string; readonly sql: string }>
  ).filter(({ name }) => !isReserved(name))

/** The quoted columns of a table, without the virtual generated ones, whose expression can fail for a row. */
export const storedColumnsOf = (db: DatabaseSync, table: string): ReadonlyArray<string> =>
  db
    .prepare("SELECT name FROM pragma_table_xinfo(?) WHERE hidden <> 2 ORDER BY cid")
    .all(table)
    .map(({ name }) => quote(String(name)))

/** The quoted columns of the primary key. */
export const keyColumnsOf = (db: DatabaseSync, table: string): ReadonlyArray<string> =>
  db
    .prepare("SELECT name FROM pragma_table_info(?) WHERE pk > 0")
    .all(table)
    .map(({ name }) => quote(String(name)))

/** The option `content` of each FTS5 table that has one; empty for a table without content. */
export const contentTablesOf = (db: DatabaseSync): ReadonlyArray<string> =>
  definitionsOf(db).flatMap(({ sql }) => Rules.findContentTable(sql) ?? [])

/** The functions that an index or a generated column calls. */
export const storedFunctionsOf = (db: DatabaseSync): ReadonlySet<string> =>
  new Set(definitionsOf(db).flatMap(({ sql }) => Rules.storedFunctionsIn(sql)))

/** Statements that read what FTS5 tables read from others. */
export const listContentReads = (db: DatabaseSync): ReadonlyArray<string> =>
  contentTablesOf(db).flatMap((name) => (name === "" ? [] : `SELECT * FROM main.${quote(name)}`))

/**
 * Of the tables behind a virtual one. FTS5 keeps its rows in `_content`, and reads `_config` when it is
 * opened.
 */
export const isHidden = ({ name, type }: Table): boolean =>
  type === "shadow" && !/_(content|config)$/.test(name)

const largestRowid = "9223372036854775807"
const rowidReason = `after the rowid ${largestRowid} SQLite would choose random ones; use smaller ids, or WITHOUT ROWID`

/** The digest selects the key and all columns, and SQLite returns at most 2,000. */
const maxColumns = 1_000

/**
 * Throws if a column hides `_rowid_`, the one name by which the guards and the digest read a rowid, or a
 * table is too wide for the digest.
 */
export const checkColumnNames = (db: DatabaseSync): void => {
  const hiding = db.prepare("SELECT 1 FROM pragma_table_xinfo(?) WHERE name = '_rowid_' COLLATE NOCASE")
  const beyond = db.prepare(`SELECT 1 FROM pragma_table_xinfo(?) WHERE cid = ${maxColumns}`)
  for (const { name } of tablesOf(db).filter(({ type }) => type !== "view")) {
    if (hiding.get(name) !== undefined)
      throw new Error(`a column of ${name} is named _rowid_, which hides the rowid; use another name`)
    if (beyond.get(name) !== undefined)
      throw new Error(`${name} has more than ${maxColumns} columns; split it`)
  }
}

/** Returns a function that throws if a table of this type has the largest rowid. */
export const rowidCheck = (db: DatabaseSync, type: "table" | "virtual"): (() => void) => {
  // With the option `content`, FTS5 takes new rowids from `_docsize`.
  const toType = (table: Table) =>
    table.type === "shadow" && table.name.endsWith("_docsize") ? "virtual" : table.type
  const lookups = tablesOf(db)
    .filter((table) => toType(table) === type && table.withoutRowid === 0)
    .map(({ name }) => db.prepare(`SELECT 1 FROM ${quote(name)} WHERE _rowid_ = ${largestRowid}`))
  return () => {
    if (lookups.some((lookup) => lookup.get() !== undefined)) throw new Error(rowidReason)
  }
}

export const hasAutoincrement = (db: DatabaseSync, table: string): boolean => {
  const definition = db.prepare("SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = ?").get(table)
  return /(?<![\w$\u0080-\uffff])AUTOINCREMENT(?![\w$\u0080-\uffff])/i.test(
    Rules.mask(String(definition?.["sql"]))
  )
}

/**
 * Refuses the largest rowid, after which AUTOINCREMENT would also report a full disk. The triggers are
 * temporary, so they are not in the file. A virtual table cannot have one.
 */
export const guardRowids = (db: DatabaseSync): void => {
  const tables = tablesOf(db).filter(
    ({ name, type, withoutRowid }) => type === "table" && withoutRowid === 0 && name !== "sqlite_sequence"
  )
  for (const [at, { name }] of tables.entries()) {
    const table = `main.${quote(name)}`
    const keys = db
      .prepare("SELECT name FROM pragma_table_info(?) WHERE pk > 0 AND type = 'INTEGER' COLLATE NOCASE")
      .all(name)
    const columns = ["rowid", "oid", "_rowid_", ...keys.map((key) => quote(String(key["name"])))]
    const guards = [["AFTER", `= ${largestRowid}`, rowidReason]]
    // AUTOINCREMENT also counts a row that is then ignored, so its ids must stay far from the largest.
    if (hasAutoincrement(db, name))
      guards.push(["BEFORE", "> 9e18", "AUTOINCREMENT could run out after an id above 9e18; use smaller ids"])
    for (const [time, condition, reason] of guards)
      for (const [kind, event] of ["INSERT", `UPDATE OF ${columns.join()}`].entries())
        db.exec(
          `CREATE TEMP TRIGGER ${Rules.reservedPrefix}${at}_${time}_${kind} ${time} ${event} ON ${table} WHEN new._rowid_ ${condition}
           BEGIN SELECT RAISE(ABORT, '${reason}'); END`
        )
  }
}

export const dropGuards = (db: DatabaseSync): void => {
  for (const { name } of db.prepare("SELECT name FROM sqlite_temp_schema WHERE type = 'trigger'").all())
    db.exec(`DROP TRIGGER temp.${quote(String(name))}`)
}
