/**
 * Predicts whether pending migrations would lower the counter of an AUTOINCREMENT table, so that a new row
 * would get the id of a deleted one. The core's `Migrator` asks before the migrations enter the log. Applying
 * an entry never depends on this file, so it is not a replicated rule.
 *
 * A _rebuild_ creates a new table, copies the rows into it, and drops the old one. Suppose that the orders 1
 * to 3 were placed, and 3 was deleted. The new table has seen only the ids up to 2, so it issues 3 again.
 *
 * Running the scripts on the real database could take minutes. So they run on two models, which have the same
 * schema and hardly any rows (see `SchemaModel`):
 *
 * 1. A model without rows, but with high counters, shows which counters the scripts don't carry over.
 * 2. Such a counter survives only if the row with that id exists, and is copied. So the second model has the
 *    real counters, and the newest row of each table. If a script copies a row only when it finds some other
 *    row, this model errs on the side of a refusal.
 */
import type { Migration, MigrationFailure } from "@effect-raft/core/unstable"
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Counters from "./Counters.ts"
import { Database, ScriptFailed } from "./Database.ts"
import * as SchemaModel from "./SchemaModel.ts"
import * as SqlText from "./SqlText.ts"

/** A migration as its machine lists it. With `runAsIs`, it may lower counters. */
export interface ListedMigration extends Migration {
  readonly runAsIs?: boolean | undefined
}

type Pending = ReadonlyArray<ListedMigration>

/** A counter that is lower after the migrations than before them. */
interface Loss {
  readonly table: string
  /** The index, among the pending migrations, of the one that has lowered the counter. */
  readonly at: number
  /** The column that has the table's ids after the migrations. */
  readonly key: string
}

/** The counters of the first model. No script is likely to reach this id by inserting rows of its own. */
const highCounter = 2_000_000_000n

/** The counter of a table that has had one row. A table with a lower counter has no id to reuse. */
const firstId = 1n

/** A rebuild needs one of these statements, so migrations without them need no model. */
const dropOrRename = /\b(DROP\s+TABLE|RENAME\s+TO)\b/i

/**
 * Returns the first migration that loses a counter, with advice for its author. With `"Any"`, that is one
 * that would lose it for some contents of the database. With `"Current"`, it must do so for the rows that
 * `db` has now.
 */
export const findIdReuse = (
  db: DatabaseSync,
  pending: Pending,
  rows: "Any" | "Current"
): MigrationFailure | undefined => {
  if (!pending.some(({ sql }) => dropOrRename.test(SqlText.mask(sql)))) return undefined
  const counters = Counters.read(db)
  if (counters.size === 0) return undefined

  const possible = findPossibleLosses(db, counters, pending)
  const [loss] = rows === "Any" ? possible : selectRealLosses(db, counters, pending, possible)
  return loss && { at: loss.at, error: describeLoss(loss, pending) }
}

/** Runs the migrations on the first model. */
const findPossibleLosses = (
  db: DatabaseSync,
  counters: Counters.Counters,
  pending: Pending
): ReadonlyArray<Loss> => {
  const highCounters = new Map(counters.keys().map((table) => [table, highCounter]))
  using connection = SchemaModel.makeEmpty(db, highCounters)
  const model = new Database(connection)
  model.ignoresViolations = true
  // A script that fails although violations are ignored will usually fail in the cluster too, which then
  // reports the error.
  return findLosses(model, pending, highCounter) ?? []
}

/** Runs the migrations on the second model, and returns the `possible` losses that it suffers too. */
const selectRealLosses = (
  db: DatabaseSync,
  counters: Counters.Counters,
  pending: Pending,
  possible: ReadonlyArray<Loss>
): ReadonlyArray<Loss> => {
  using connection = SchemaModel.makeWithNewestRows(db, counters)
  const losses = connection && findLosses(new Database(connection), pending, firstId)
  if (losses !== undefined) return losses.filter(({ table }) => possible.some((each) => each.table === table))
  // The model lacks rows that the scripts need. So assume that they copy all rows.
  return possible.filter(({ table }) => isNewestRowDeleted(db, table, counters.get(table) ?? 0n))
}

const isNewestRowDeleted = (db: DatabaseSync, table: string, counter: bigint): boolean => {
  if (counter < firstId) return false
  return db.prepare(`SELECT 1 FROM ${Catalog.quote(table)} WHERE _rowid_ >= ?`).get(counter) === undefined
}

// --- running the migrations on a model ----------------------------------------------------------------

/** What has happened to one table's counter in the migrations so far. */
interface Tracked {
  /** The highest value that the counter has had. */
  readonly peak: bigint
  /** If the counter is now below its peak, the index of the migration that has lowered it. */
  readonly loweredAt?: number
}

/**
 * Runs the migrations on a model, and returns the counters that end up below their peak, in the order in
 * which they were lowered. A counter is tracked once it has reached `minPeak`. Returns `undefined` if a
 * script fails.
 *
 * Only the end counts, because the migrations are one transaction: one may drop a table, and the next may
 * create it again with its counter.
 */
const findLosses = (model: Database, pending: Pending, minPeak: bigint): ReadonlyArray<Loss> | undefined => {
  const { db } = model
  const tracked = new Map<string, Tracked>()

  /** A counter that is at its peak again no longer counts as lowered. */
  const notePeaks = (counters: Counters.Counters): void => {
    for (const [table, counter] of counters) {
      const peak = tracked.get(table)?.peak ?? minPeak
      if (counter >= peak) tracked.set(table, { peak: counter })
    }
  }

  /** Undoes a loss that `runAsIs` allows, so that it does not hide a loss in a later migration. */
  const excuseLoss = (table: string, peak: bigint, counters: Counters.Counters): void => {
    if (counters.has(table)) Counters.write(db, table, peak)
    else tracked.delete(table)
  }

  notePeaks(Counters.read(db))
  for (const [at, { runAsIs, sql }] of pending.entries()) {
    if (!tryMigration(model, sql)) return undefined
    const counters = Counters.read(db)
    for (const [table, { loweredAt, peak }] of tracked) {
      const isNewlyLowered = loweredAt === undefined && (counters.get(table) ?? 0n) < peak
      if (!isNewlyLowered) continue
      if (runAsIs === true) excuseLoss(table, peak, counters)
      else tracked.set(table, { peak, loweredAt: at })
    }
    notePeaks(counters)
  }

  // A table that is gone, or no longer has AUTOINCREMENT, was not meant to keep its counter.
  const losses: Array<Loss> = []
  const finalCounters = Counters.read(db)
  for (const [table, { loweredAt }] of tracked) {
    if (loweredAt !== undefined && finalCounters.has(table))
      losses.push({ table, at: loweredAt, key: Catalog.keyColumnsOf(db, table)[0]! })
  }
  return losses.sort((a, b) => a.at - b.at)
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

/** A table's name, either bare or in one of SQLite's quotes: "name", `name` or [name]. Captures the name. */
const tableName = /["`[]?([^\s"`\];]+)["`\]]?/.source
/** `ALTER TABLE from RENAME TO to`. Captures both names. */
const renaming = new RegExp(
  String.raw`\bALTER\s+TABLE\s+(?:main\.)?${tableName}\s+RENAME\s+TO\s+${tableName}`,
  "gi"
)

/**
 * The names that the two tables of a rebuild have while the rows are copied. A rebuild renames either the new
 * table at its end, or the old one at its start. If it does neither, the advice uses a typical name.
 */
const findNames = (
  table: string,
  migrations: ReadonlyArray<Migration>
): { readonly newTable: string; readonly oldTable: string } => {
  for (const { sql } of migrations) {
    for (const [, from, to] of SqlText.removeComments(sql).matchAll(renaming)) {
      if (Counters.foldCase(to!) === table) return { newTable: from!, oldTable: table }
      if (Counters.foldCase(from!) === table) return { newTable: table, oldTable: to! }
    }
  }
  return { newTable: `new_${table}`, oldTable: table }
}
