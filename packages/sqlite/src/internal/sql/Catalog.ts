/**
 * Answers questions about the schema of a database, and keeps its tables from getting the largest possible
 * rowid. Once a table has that rowid, SQLite chooses the next ones at random, so the nodes would give the
 * same row different ids.
 *
 * A _virtual table_, such as one of FTS5 or R*Tree, stores its data in ordinary tables that SQLite calls
 * _shadow tables_. An FTS5 table with the option `content` takes its text from another table, its _content
 * table_. The digest is a hash of the rows, with which nodes check that their databases are equal.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Rules from "./Rules.ts"
import * as SqlText from "./SqlText.ts"

/** Quotes the name of a table, a column or another object for use in SQL. */
export const quote = (name: string): string => `"${name.replaceAll('"', '""')}"`

export interface Table {
  readonly name: string
  readonly type: "table" | "shadow" | "virtual" | "view"
  readonly withoutRowid: 0 | 1
}

/** Whether a name is reserved for the node's own objects, such as the table `raft_position`. */
export const isReserved = (name: string): boolean => name.toLowerCase().startsWith(Rules.reservedPrefix)

/**
 * The tables and views of the state machine, ordered by name. They include shadow tables and
 * `sqlite_sequence`, but not the node's own tables.
 */
export const tablesOf = (db: DatabaseSync): ReadonlyArray<Table> =>
  (
    db
      .prepare(
        `SELECT name, type, wr AS withoutRowid FROM pragma_table_list WHERE schema = 'main' AND name <> 'sqlite_schema' ORDER BY name`
      )
      .all() as unknown as Array<Table>
  ).filter(({ name }) => !isReserved(name))

/**
 * The CREATE statements of all objects in the schema, including the node's own. For an index or a trigger,
 * `name` is not its own name, but that of the table or view to which it belongs.
 */
export const definitionsOf = (db: DatabaseSync) =>
  db
    .prepare("SELECT tbl_name AS name, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY sqlite_schema.name")
    .all() as Array<{
    readonly name: string
    readonly sql: string
  }>

/**
 * The state machine's tables, indexes, views and triggers, in an order in which they can be created again:
 * first the tables, and then the rest. Objects that SQLite creates by itself are left out.
 */
export const listObjects = (db: DatabaseSync) =>
  (
    db
      .prepare(
        `SELECT type, name, sql FROM sqlite_schema WHERE sql NOT NULL AND name NOT GLOB 'sqlite_*'
       AND name NOT IN (SELECT name FROM pragma_table_list WHERE type = 'shadow') ORDER BY type <> 'table', rowid`
      )
      .all() as Array<{ readonly type: string; readonly name: string; readonly sql: string }>
  ).filter(({ name }) => !isReserved(name))

/**
 * The quoted names of a table's columns. Virtual generated columns (`hidden` is 2) are left out, because
 * reading one computes its expression, which can fail for a row.
 */
export const storedColumnsOf = (db: DatabaseSync, table: string): ReadonlyArray<string> =>
  db
    .prepare("SELECT name FROM pragma_table_xinfo(?) WHERE hidden <> 2 ORDER BY cid")
    .all(table)
    .map(({ name }) => quote(String(name)))

/** The quoted names of the columns of a table's primary key. */
export const keyColumnsOf = (db: DatabaseSync, table: string): ReadonlyArray<string> =>
  db
    .prepare("SELECT name FROM pragma_table_info(?) WHERE pk > 0")
    .all(table)
    .map(({ name }) => quote(String(name)))

/**
 * The value of the option `content` of each FTS5 table that has it. That is the name of a content table, or
 * "" for an FTS5 table that stores no text at all.
 */
export const contentTablesOf = (db: DatabaseSync): ReadonlyArray<string> =>
  definitionsOf(db).flatMap(({ sql }) => SqlText.findContentTable(sql) ?? [])

/** The functions that an index or a generated column calls. */
export const storedFunctionsOf = (db: DatabaseSync): ReadonlySet<string> =>
  new Set(definitionsOf(db).flatMap(({ sql }) => SqlText.storedFunctionsIn(sql)))

/**
 * One SELECT for each content table. FTS5 reads those tables with statements of its own, which we cannot see,
 * so callers check or analyze these statements instead.
 */
export const listContentReads = (db: DatabaseSync): ReadonlyArray<string> =>
  contentTablesOf(db).flatMap((name) => (name === "" ? [] : `SELECT * FROM main.${quote(name)}`))

/**
 * Handlers may not use a hidden table, and the digest leaves it out. All shadow tables are hidden, except for
 * two of FTS5: `_content`, in which it keeps its rows, and `_config`, which it reads when a table is opened.
 */
export const isHidden = ({ name, type }: Table): boolean =>
  type === "shadow" && !/_(content|config)$/.test(name)

/** 2^63 - 1. */
const largestRowid = "9223372036854775807"
const largestRowidMessage = `after the rowid ${largestRowid} SQLite would choose random ones; use smaller ids, or WITHOUT ROWID`

/**
 * The most columns that a table may have. The digest selects the primary key and then all columns, and a
 * SELECT can return at most 2,000.
 */
const maxColumns = 1_000

/**
 * Throws if a table has more than `maxColumns` columns, or has a column named `_rowid_`. Such a column would
 * hide the real rowid from our triggers and from the digest, which read it only by that name.
 */
export const checkColumnNames = (db: DatabaseSync): void => {
  const findRowidColumn = db.prepare(
    "SELECT 1 FROM pragma_table_xinfo(?) WHERE name = '_rowid_' COLLATE NOCASE"
  )
  const findExcessColumn = db.prepare(`SELECT 1 FROM pragma_table_xinfo(?) WHERE cid = ${maxColumns}`)
  for (const { name } of tablesOf(db).filter(({ type }) => type !== "view")) {
    if (findRowidColumn.get(name) !== undefined)
      throw new Error(`a column of ${name} is named _rowid_, which hides the rowid; use another name`)
    if (findExcessColumn.get(name) !== undefined)
      throw new Error(`${name} has more than ${maxColumns} columns; split it`)
  }
}

/**
 * Returns a function that throws if a table of this type has the largest rowid. It is for writes that the
 * triggers of `guardRowids` do not see: those of a migration or an import, and those to a virtual table.
 */
export const rowidCheck = (db: DatabaseSync, type: "table" | "virtual"): (() => void) => {
  // With the option `content`, FTS5 takes new rowids from its shadow table `_docsize`. So that table is
  // checked together with the virtual ones.
  const checkedTypeOf = (table: Table) =>
    table.type === "shadow" && table.name.endsWith("_docsize") ? "virtual" : table.type
  const lookups = tablesOf(db)
    .filter((table) => checkedTypeOf(table) === type && table.withoutRowid === 0)
    .map(({ name }) => db.prepare(`SELECT 1 FROM ${quote(name)} WHERE _rowid_ = ${largestRowid}`))
  return () => {
    if (lookups.some((lookup) => lookup.get() !== undefined)) throw new Error(largestRowidMessage)
  }
}

export const hasAutoincrement = (db: DatabaseSync, table: string): boolean => {
  const definition = db.prepare("SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = ?").get(table)
  // No pragma reports it, so look for the keyword. `\b` would not do, because an unquoted name may contain
  // `$` and any character beyond ASCII.
  return /(?<![\w$\u0080-\uffff])AUTOINCREMENT(?![\w$\u0080-\uffff])/i.test(
    SqlText.mask(String(definition?.["sql"]))
  )
}

/**
 * Creates triggers that refuse the largest rowid in the writes of commands. After that rowid, SQLite would
 * choose random ones, or report a full disk if the table has AUTOINCREMENT. The triggers are temporary, so
 * they are not stored in the file. A virtual table cannot have a trigger, and needs `rowidCheck` instead.
 */
export const guardRowids = (db: DatabaseSync): void => {
  const tables = tablesOf(db).filter(
    ({ name, type, withoutRowid }) => type === "table" && withoutRowid === 0 && name !== "sqlite_sequence"
  )
  for (const [tableNumber, { name }] of tables.entries()) {
    const table = `main.${quote(name)}`
    const integerKeys = db
      .prepare("SELECT name FROM pragma_table_info(?) WHERE pk > 0 AND type = 'INTEGER' COLLATE NOCASE")
      .all(name)
    // An UPDATE can set the rowid by any of its three built-in names, or through an INTEGER PRIMARY KEY.
    const rowidNames = ["rowid", "oid", "_rowid_", ...integerKeys.map((key) => quote(String(key["name"])))]
    const events = ["INSERT", `UPDATE OF ${rowidNames.join()}`]
    const guards = [{ timing: "AFTER", condition: `= ${largestRowid}`, message: largestRowidMessage }]
    // AUTOINCREMENT also counts a row that is then ignored, for which no AFTER trigger fires. So its ids are
    // checked before the write, and must stay far below the largest.
    if (hasAutoincrement(db, name))
      guards.push({
        timing: "BEFORE",
        condition: "> 9e18",
        message: "AUTOINCREMENT could run out after an id above 9e18; use smaller ids"
      })
    for (const { condition, message, timing } of guards) {
      for (const [eventNumber, event] of events.entries()) {
        const trigger = `${Rules.reservedPrefix}${tableNumber}_${timing}_${eventNumber}`
        db.exec(
          `CREATE TEMP TRIGGER ${trigger} ${timing} ${event} ON ${table} WHEN new._rowid_ ${condition}
           BEGIN SELECT RAISE(ABORT, '${message}'); END`
        )
      }
    }
  }
}

/**
 * Drops all temporary triggers: those of `guardRowids`, and also those of `live/Triggers`, `Growth` and
 * `Autoincrement`.
 */
export const dropGuards = (db: DatabaseSync): void => {
  for (const { name } of db.prepare("SELECT name FROM sqlite_temp_schema WHERE type = 'trigger'").all())
    db.exec(`DROP TRIGGER temp.${quote(String(name))}`)
}
