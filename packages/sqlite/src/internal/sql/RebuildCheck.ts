/**
 * Predicts whether pending migrations would lower the counter of an AUTOINCREMENT table, so that a new row
 * would get the id of a deleted one. The core's `Migrator` asks before the migrations enter the log. Applying
 * an entry never depends on this file, so it is not a replicated rule.
 *
 * A _rebuild_ creates a new table, copies the rows into it, and drops the old one. Suppose that the orders 1
 * to 3 were placed, and 3 was deleted. The new table has seen only the ids up to 2, so it issues 3 again.
 *
 * Running the scripts on the real database could take minutes. So they run on models, which have the same
 * schema and hardly any rows (see `SchemaModel`). The prediction has up to three steps:
 *
 * 1. A model without rows, but with high counters, shows the _possible_ losses: the counters that the scripts
 *    don't carry over. If a script fails even here, nothing is refused, and the cluster reports its error.
 * 2. Such a counter survives only if the row with that id exists, and is copied. So a model with the real
 *    counters, and with the newest row of each table, shows which possible losses are _real_. If a script
 *    copies a row only when it finds some other row, this model errs on the side of a refusal.
 * 3. The second model is unusable if a row can't be copied into it, or if a script needs a row that it lacks.
 *    Then we assume that the scripts copy all rows, so a loss is real if the table's newest row was deleted.
 */
import type { MigrationFailure } from "@effect-raft/core/unstable"
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Counters from "./Counters.ts"
import * as CounterTrial from "./CounterTrial.ts"
import { Database } from "./Database.ts"
import { describeLoss } from "./RebuildAdvice.ts"
import * as SchemaModel from "./SchemaModel.ts"
import * as SqlText from "./SqlText.ts"

type Pending = ReadonlyArray<CounterTrial.ListedMigration>
type Losses = ReadonlyArray<CounterTrial.Loss>

/** The counters of the first model. No script is likely to reach this id by inserting rows of its own. */
const highCounter = 2_000_000_000n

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
  if (possible.length === 0) return undefined
  const [loss] = rows === "Any" ? possible : selectRealLosses(db, counters, pending, possible)
  return loss && { at: loss.at, error: describeLoss(loss.table) }
}

/** Step 1. */
const findPossibleLosses = (db: DatabaseSync, counters: Counters.Counters, pending: Pending): Losses => {
  const highCounters = new Map(counters.keys().map((table) => [table, highCounter]))
  using connection = SchemaModel.makeEmpty(db, highCounters)
  const model = new Database(connection)
  model.ignoresViolations = true
  const losses = CounterTrial.run(model, pending)
  // This model ignores violations of constraints, so the failure is probably not due to its missing rows.
  if (losses === "ScriptFailed") return []
  // A counter with a lower peak belongs to a table that the scripts have created, whose ids nobody has seen.
  return losses.filter(({ peak }) => peak >= highCounter)
}

/** Steps 2 and 3. */
const selectRealLosses = (
  db: DatabaseSync,
  counters: Counters.Counters,
  pending: Pending,
  possible: Losses
): Losses => {
  const losses = tryWithNewestRows(db, counters, pending)
  if (losses === "Unusable")
    return possible.filter(({ table }) => isNewestRowDeleted(db, table, counters.get(table) ?? 0n))
  const possibleTables = new Set(possible.map(({ table }) => table))
  return losses.filter(({ table }) => possibleTables.has(table))
}

const tryWithNewestRows = (
  db: DatabaseSync,
  counters: Counters.Counters,
  pending: Pending
): Losses | "Unusable" => {
  using connection = SchemaModel.makeWithNewestRows(db, counters)
  if (connection === undefined) return "Unusable"
  const losses = CounterTrial.run(new Database(connection), pending)
  // The scripts have passed step 1, so one that fails here probably needs a row that this model lacks.
  return losses === "ScriptFailed" ? "Unusable" : losses
}

const isNewestRowDeleted = (db: DatabaseSync, table: string, counter: bigint): boolean => {
  const hasNeverHadRows = counter <= 0n
  if (hasNeverHadRows) return false
  return db.prepare(`SELECT 1 FROM ${Catalog.quote(table)} WHERE _rowid_ >= ?`).get(counter) === undefined
}
