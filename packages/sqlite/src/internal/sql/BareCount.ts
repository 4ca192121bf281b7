/**
 * Runs a _bare count_, which is a `SELECT count(*)` of a whole table, and predicts whether one will be slow.
 *
 * SQLite answers it from the pages, without visiting rows. So the `RowBudget` cannot follow it, and
 * `QueryRuns` cannot abandon it midway, but must decide before it begins.
 */
import type { StatementSync } from "node:sqlite"
import type { RowBudget } from "./RowBudget.ts"
import type { Prepared } from "./Statements.ts"
import { fromRows } from "./Steps.ts"
import { stopwatch } from "./Stopwatch.ts"
import * as Values from "./Values.ts"

/** A bare count counts as slow if it took this long the last time. */
const slowCountMillis = 20

/** A bare count whose duration is not known yet counts as slow if the database has at least this size. */
const largeDatabaseBytes = 64 * 2 ** 20

/** The rows of a bare count that cost as much as one visited row. */
const countedRowsPerVisit = 100

/** What a bare count needs of its `Database`. */
interface Connection {
  readonly budget: RowBudget
  /** How long each bare count took the last time, by its text. */
  readonly countMillis: Map<string, number>
  readonly usedBytes: () => number
}

export const isSlowCount = (connection: Connection, { text }: Prepared): boolean => {
  const millis = connection.countMillis.get(text)
  return millis === undefined ? connection.usedBytes() >= largeDatabaseBytes : millis >= slowCountMillis
}

/**
 * Runs a bare count, and returns a stand-in statement that yields its result. It runs in its original form,
 * because counting the rows in the `RowBudget` would force SQLite to visit each of them. The budget is
 * charged afterwards instead.
 */
export const runCount = (
  { budget, countMillis }: Connection,
  { statement, text }: Prepared
): StatementSync => {
  const beganMillis = stopwatch.now()
  const rows = Values.fetchRows(statement, [], true)
  countMillis.set(text, stopwatch.now() - beganMillis)
  // The work is already done, so the charge must not set off the alarm that abandons the run.
  budget.alarmRows = Infinity
  const count = Number(rows[0]![0])
  budget.spend(Math.ceil(count / countedRowsPerVisit))
  return fromRows(rows)
}
