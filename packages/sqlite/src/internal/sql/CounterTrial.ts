/**
 * Runs pending migrations on a model (a small copy of a database; see `SchemaModel`), and reports the
 * AUTOINCREMENT counters that they lower. `RebuildCheck` chooses the models, and draws the conclusions.
 *
 * Only the end counts, because the migrations are one transaction: one may drop a table, and the next may
 * create it again with its counter.
 */
import type { Migration } from "@effect-raft/core/unstable"
import type { DatabaseSync } from "node:sqlite"
import * as Counters from "./Counters.ts"
import { type Database, ScriptFailed } from "./Database.ts"

/** A migration as its machine lists it. With `runAsIs`, it may lower counters. */
export interface ListedMigration extends Migration {
  readonly runAsIs?: boolean | undefined
}

/** A counter that ends up below the highest value that it has had. */
export interface Loss {
  readonly table: string
  /** That highest value. */
  readonly peak: bigint
  /** The index, among the pending migrations, of the one that has lowered the counter. */
  readonly at: number
}

/** Element `i` has the counters before migration `i`, and the last element has those after all migrations. */
type Timeline = ReadonlyArray<Counters.Counters>

/** Changes the model. Returns the losses in the order of their migrations, unless a script fails. */
export const run = (
  model: Database,
  pending: ReadonlyArray<ListedMigration>
): ReadonlyArray<Loss> | "ScriptFailed" => {
  const timeline = [Counters.read(model.db)]
  for (const { runAsIs, sql } of pending) {
    if (!tryMigration(model, sql)) return "ScriptFailed"
    // Undo the losses that `runAsIs` allows, so that they don't hide a loss in a later migration.
    if (runAsIs === true) raiseCounters(model.db, timeline.at(-1)!)
    timeline.push(Counters.read(model.db))
  }
  // A `runAsIs` migration can still be blamed if it has dropped the table, which leaves no counter to raise.
  return findLosses(timeline).filter(({ at }) => pending[at]!.runAsIs !== true)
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

/** Raises each counter of `db` that is below its value in `minimums`. */
const raiseCounters = (db: DatabaseSync, minimums: Counters.Counters): void => {
  for (const [table, counter] of Counters.read(db)) {
    const minimum = minimums.get(table) ?? 0n
    if (counter < minimum) Counters.write(db, table, minimum)
  }
}

/**
 * Looks only at the counters that exist at the end. A table that is gone, or no longer has AUTOINCREMENT, was
 * not meant to keep its counter.
 */
const findLosses = (timeline: Timeline): ReadonlyArray<Loss> => {
  const losses: Array<Loss> = []
  for (const [table, finalValue] of timeline.at(-1)!) {
    const values = timeline.map((counters) => counters.get(table) ?? 0n)
    const peak = values.reduce((highest, value) => (value > highest ? value : highest))
    if (finalValue === peak) continue
    // The culprit is the last migration before which the counter was at its peak.
    losses.push({ table, peak, at: values.lastIndexOf(peak) })
  }
  return losses.sort((a, b) => a.at - b.at)
}
