/**
 * Predicts whether pending migrations would lower the counter of an AUTOINCREMENT table, so that a new row
 * would get the id of a deleted one. A plain rebuild does that: the new table has seen only the ids that were
 * copied into it. The core's `Migrator` asks before the migrations enter the log. Applying an entry never
 * depends on this file, so it is not a replicated rule.
 *
 * Running the scripts on the real database could take minutes. So they run on a _model_: a database in memory
 * with the same schema, and with hardly any rows. There are two:
 *
 * 1. A model without rows, but with high counters, shows which counters the scripts don't carry over.
 * 2. Such a counter survives only if the row with that id exists, and is copied. So the second model has the
 *    real counters, the newest row of each table, and the rows that those refer to. If a script copies a row
 *    only when it finds some other row, this model errs on the side of a refusal.
 *
 * Tables are recognized by their names, which are kept in lower case, because SQLite ignores their case.
 */
import type { Migration, MigrationFailure } from "@effect-raft/core/unstable"
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as Autoincrement from "./Autoincrement.ts"
import * as Catalog from "./Catalog.ts"
import { Database, ScriptFailed } from "./Database.ts"
import * as Errors from "./Errors.ts"
import * as Sqlite from "./Sqlite.ts"
import * as SqlText from "./SqlText.ts"

/** A migration as its machine lists it. With `runAsIs`, it may lower counters. */
export interface ListedMigration extends Migration {
  readonly runAsIs?: boolean | undefined
}

/** The counter of each table with AUTOINCREMENT. */
type Counters = ReadonlyMap<string, bigint>

/** A counter that is lower after the migrations than before them. */
interface Loss {
  readonly table: string
  /** The index of the migration that has lowered it. */
  readonly at: number
  /** The column that has the table's ids after the migrations. */
  readonly key: string
}

/** The counters of the first model. No script is likely to reach this id by inserting rows of its own. */
const highCounter = 2_000_000_000n

/** The most rows that the second model gets for one table. A chain of references can be arbitrarily long. */
const maxRowsPerTable = 100

/** Implements `Migrations.findIdReuse`. */
export const findIdReuse = (
  db: DatabaseSync,
  pending: ReadonlyArray<ListedMigration>,
  rows: "Any" | "Current"
): MigrationFailure | undefined => {
  const mayReplaceTable = pending.some(({ sql }) => /\b(DROP\s+TABLE|RENAME\s+TO)\b/i.test(SqlText.mask(sql)))
  if (!mayReplaceTable) return undefined
  const counters = readCounters(db)
  if (counters.size === 0) return undefined

  const highCounters = new Map(counters.keys().map((table) => [table, highCounter]))
  const emptyModel = makeModel(db, highCounters, [])
  emptyModel.ignoresViolations = true
  // Scripts that fail even so will usually fail in the cluster too, which then reports the error.
  const possible = findLosses(emptyModel, pending, highCounter) ?? []
  const [loss] = rows === "Any" ? possible : selectReal(db, pending, possible)
  return loss && { at: loss.at, error: describeLoss(loss, pending) }
}

/** Returns those of the `possible` losses that the database's current rows would suffer. */
const selectReal = (
  db: DatabaseSync,
  pending: ReadonlyArray<ListedMigration>,
  possible: ReadonlyArray<Loss>
): ReadonlyArray<Loss> => {
  const counters = readCounters(db)
  const model = tryModelWithRows(db, counters)
  const losses = model && findLosses(model, pending, 1n)
  if (losses !== undefined) return losses.filter(({ table }) => possible.some((each) => each.table === table))
  // The model lacks rows that the scripts need. So assume that they copy all rows.
  return possible.filter(({ table }) => {
    const counter = counters.get(table)
    if (counter === undefined || counter === 0n) return false
    const findRow = db.prepare(`SELECT 1 FROM ${Catalog.quote(table)} WHERE _rowid_ >= ?`)
    return findRow.get(counter) === undefined
  })
}

/**
 * Runs the migrations on a model, and closes it. Returns the counters of at least `minCounter` that end up
 * lower than they have been, or `undefined` if a script fails. Only the end counts, because the migrations
 * are one transaction, and a rebuild may be spread over several.
 */
const findLosses = (
  model: Database,
  pending: ReadonlyArray<ListedMigration>,
  minCounter: bigint
): ReadonlyArray<Loss> | undefined => {
  using db = model.db
  /** The highest value that each counter has had so far. */
  const highest = new Map<string, bigint>()
  /** For each counter that is now lower than that, or gone, the migration since which it has been. */
  const loweredAt = new Map<string, number>()
  const noteHighest = (counters: Counters) => {
    for (const [table, counter] of counters) {
      if (counter < (highest.get(table) ?? minCounter)) continue
      highest.set(table, counter)
      loweredAt.delete(table)
    }
  }

  noteHighest(readCounters(db))
  for (const [at, { runAsIs, sql }] of pending.entries()) {
    if (!tryMigration(model, sql)) return undefined
    const counters = readCounters(db)
    for (const [table, counter] of highest) {
      if (loweredAt.has(table) || (counters.get(table) ?? 0n) >= counter) continue
      // An accepted loss is undone, so that it does not hide that of a later migration.
      if (runAsIs !== true) loweredAt.set(table, at)
      else if (counters.has(table)) writeCounter(db, table, counter)
      else highest.delete(table)
    }
    noteHighest(counters)
  }
  // A table that is gone, or no longer has AUTOINCREMENT, was not meant to keep its counter.
  const remaining = readCounters(db)
  return Array.from(loweredAt)
    .filter(([table]) => remaining.has(table))
    .map(([table, at]) => ({ table, at, key: Catalog.keyColumnsOf(db, table)[0]! }))
}

/** Returns whether the script has succeeded. */
const tryMigration = (model: Database, script: string): boolean => {
  try {
    model.migrate([script])
    return true
  } catch (cause) {
    if (cause instanceof ScriptFailed) return false
    throw cause
  }
}

/** A table that has never had a row has no entry in `sqlite_sequence`, and gets a counter of 0. */
const readCounters = (db: DatabaseSync): Counters =>
  new Map(
    Autoincrement.listTables(db).map((table) => {
      const find = db.prepare("SELECT seq FROM sqlite_sequence WHERE name = ?", { readBigInts: true })
      return [foldCase(table), BigInt((find.get(table)?.["seq"] as bigint | undefined) ?? 0)]
    })
  )

/** SQLite ignores the case of ASCII letters only. */
const foldCase = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase())

const writeCounter = (model: DatabaseSync, table: string, counter: bigint): void => {
  model.prepare("DELETE FROM sqlite_sequence WHERE name = ? COLLATE NOCASE").run(table)
  model
    .prepare(
      "INSERT INTO sqlite_sequence SELECT name, ? FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE"
    )
    .run(counter, table)
}

// --- the model ----------------------------------------------------------------------------------------

/**
 * Makes a model with the schema of `db`, the given counters, and the newest row of each of `tablesWithRow`.
 */
const makeModel = (db: DatabaseSync, counters: Counters, tablesWithRow: ReadonlyArray<string>): Database => {
  const model = new (Sqlite.load().DatabaseSync)(":memory:")
  model.exec("PRAGMA temp_store = MEMORY; PRAGMA foreign_keys = OFF; PRAGMA ignore_check_constraints = ON")
  const objects = Catalog.listObjects(db)
  // The rows are copied before the triggers exist, which would otherwise fire.
  for (const { sql, type } of objects) if (type === "table") model.exec(sql)
  for (const table of tablesWithRow) copyNewestRow(db, model, table)
  for (const { sql, type } of objects) if (type !== "table") model.exec(sql)
  for (const [table, counter] of counters) writeCounter(model, table, counter)
  model.exec("PRAGMA ignore_check_constraints = OFF")
  return new Database(model)
}

/**
 * Makes the second model, or returns `undefined` if one of its rows can't be copied. That happens if a
 * generated column was added after the row, and its expression fails for that row.
 */
const tryModelWithRows = (db: DatabaseSync, counters: Counters): Database | undefined => {
  try {
    return makeModel(db, counters, [...counters.keys()])
  } catch (cause) {
    if (Errors.isFault(cause)) throw cause
    return undefined
  }
}

/** Finds at most one row of a table, through an index. */
interface Lookup {
  readonly table: string
  /** The end of a SELECT, from after the table's name. */
  readonly clause: string
  readonly values: ReadonlyArray<SQLInputValue>
}

/**
 * Copies a table's newest row, and the rows that it refers to, directly or through each other. A script may
 * join those, and the check of the foreign keys at its end needs them.
 */
const copyNewestRow = (db: DatabaseSync, model: DatabaseSync, table: string): void => {
  const lookups: Array<Lookup> = [{ table, clause: "ORDER BY _rowid_ DESC LIMIT 1", values: [] }]
  // The list grows while the loop runs.
  for (const lookup of lookups.values().take(maxRowsPerTable)) {
    const name = Catalog.quote(lookup.table)
    const row = db
      .prepare(`SELECT * FROM ${name} ${lookup.clause}`, { readBigInts: true })
      .get(...lookup.values)
    if (row === undefined) continue
    // This pragma leaves out generated columns, which can't be inserted.
    const columns = db
      .prepare("SELECT name FROM pragma_table_info(?)")
      .all(lookup.table)
      .map((column) => String(column["name"]))
    const { changes } = model
      .prepare(
        `INSERT OR IGNORE INTO ${name} (${columns.map(Catalog.quote).join()}) VALUES (${columns.map(() => "?").join()})`
      )
      .run(...columns.map((column) => row[column]!))
    if (changes > 0) lookups.push(...listParents(db, lookup.table, row))
  }
}

/** The lookups of the rows that `row` refers to. A foreign key may name a table or column that is missing. */
const listParents = (
  db: DatabaseSync,
  table: string,
  row: Record<string, SQLInputValue>
): ReadonlyArray<Lookup> => {
  const columns = db
    .prepare(
      `SELECT fk.id, fk."table" AS parent, fk."from" AS child, col.name AS target
       FROM pragma_foreign_key_list(?) AS fk JOIN pragma_table_info(fk."table") AS col
         ON iif(fk."to" IS NULL, col.pk = fk.seq + 1, col.name = fk."to" COLLATE NOCASE)
       WHERE fk."table" COLLATE NOCASE IN (SELECT name FROM pragma_table_list WHERE type = 'table')`
    )
    .all(table) as Array<{ id: number; parent: string; child: string; target: string }>
  return Array.from(Map.groupBy(columns, ({ id }) => id).values(), (key) => ({
    table: key[0]!.parent,
    clause: `WHERE ${key.map(({ target }) => `${Catalog.quote(target)} = ?`).join(" AND ")} LIMIT 1`,
    values: key.map(({ child }) => row[child] ?? null)
  }))
}

// --- the message --------------------------------------------------------------------------------------

const describeLoss = ({ at, key, table }: Loss, pending: ReadonlyArray<Migration>): string => {
  const { newTable, oldTable } = findNames(table, pending.slice(at))
  const target = Catalog.quote(newTable)
  return (
    `it rebuilds the table ${table} without its AUTOINCREMENT counter, so a new row could get the id of a ` +
    "deleted one. To keep the counter, add this after the new table is created, and before its rows are copied: " +
    `INSERT OR IGNORE INTO ${target} (${key}) SELECT seq FROM sqlite_sequence WHERE name = ` +
    `'${oldTable.replaceAll("'", "''")}' COLLATE NOCASE; DELETE FROM ${target}; ` +
    "If a cluster has already applied the migration, or if the ids may repeat, leave its text unchanged, and " +
    "list it as { name, sql, runAsIs: true }"
  )
}

const renaming =
  /\bALTER\s+TABLE\s+(?:main\.)?["`[]?([^\s"`\]]+)["`\]]?\s+RENAME\s+TO\s+["`[]?([^\s"`\];]+)/gi

/**
 * The names that the two tables have while the rows are copied. A rebuild renames either the new table at its
 * end, or the old one at its start.
 */
const findNames = (table: string, migrations: ReadonlyArray<Migration>) => {
  for (const { sql } of migrations)
    for (const [, from, to] of SqlText.removeComments(sql).matchAll(renaming)) {
      if (foldCase(to!) === table) return { newTable: from!, oldTable: table }
      if (foldCase(from!) === table) return { newTable: table, oldTable: to! }
    }
  return { newTable: `new_${table}`, oldTable: table }
}
