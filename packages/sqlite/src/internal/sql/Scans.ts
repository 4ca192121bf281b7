/**
 * Implements `SqlMachine.fullScans` and `SqlMachine.dependencies`, with which a test finds the statements
 * that read a whole table, and the writes that rerun a live query.
 *
 * Both examine query plans on a new database that has only run the migrations. They need no data: ANALYZE is
 * not allowed, so SQLite has no statistics, and a plan does not depend on the rows.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Analysis from "../live/Analysis.ts"
import type { Search } from "../live/Searches.ts"
import * as Tables from "../live/Tables.ts"
import { inMemory } from "./Database.ts"
import * as Functions from "./Functions.ts"

/**
 * A statement whose running time grows with the size of a table.
 *
 * @since 0.1.0
 * @category models
 */
export interface FullScan {
  /** The command or query that ran it. */
  readonly handler: string
  readonly statement: string
  /** The step of SQLite's query plan, such as "SCAN orders". */
  readonly plan: string
}

/**
 * Finds the full scans in the statements that are the keys of `handlerByStatement`. `scripts` are the
 * migrations.
 */
export const find = (
  scripts: ReadonlyArray<string>,
  handlerByStatement: ReadonlyMap<string, string>,
  functions: Functions.Own
): ReadonlyArray<FullScan> =>
  withDatabase(scripts, functions, (db) =>
    Array.from(handlerByStatement).flatMap(([statement, handler]) =>
      findScanSteps(db, statement).map((plan) => ({ handler, statement, plan }))
    )
  )

/**
 * Matches a step of a plan that reads a whole table or builds an automatic index. SQLite also says SCAN for
 * constant rows, and for any use of a virtual table, even a search in its index. Those don't match.
 */
const scanStep = /^SCAN (?!.*(CONSTANT ROW|VALUES CLAUSE|VIRTUAL TABLE))|USING AUTOMATIC/

const findScanSteps = (db: DatabaseSync, statement: string): ReadonlyArray<string> => {
  const steps = db
    .prepare(`EXPLAIN QUERY PLAN ${statement}`)
    .all()
    .map((step) => String(step["detail"]))
  // A scan of an intermediate result, such as that of a subquery, is not reported. The plan also has the
  // steps that compute this result, so a full scan among those is still found.
  const intermediateNames = steps.map((step) => /^(?:MATERIALIZE|CO-ROUTINE) (\S+)/.exec(step)?.[1])
  const readsIntermediate = (step: string) => intermediateNames.includes(step.split(" ")[1])
  return steps.filter((step) => scanStep.test(step) && !readsIntermediate(step))
}

/**
 * Returns what the statements of each handler depend on, as a sorted list: "table.column" for a search by a
 * key, and "table" for any other read. Handlers that read no table are left out.
 */
export const findDependencies = (
  scripts: ReadonlyArray<string>,
  statements: ReadonlyArray<readonly [handler: string, texts: ReadonlySet<string>]>,
  functions: Functions.Own
): Record<string, ReadonlyArray<string>> =>
  withDatabase(scripts, functions, (db) => {
    const { readsOf } = Analysis.make(db)
    return Object.fromEntries(
      statements.flatMap(([handler, texts]) => {
        const names = new Set(Array.from(texts).flatMap(readsOf).map(describeSearch))
        return names.size === 0 ? [] : [[handler, Array.from(names).sort()]]
      })
    )
  })

const describeSearch = ({ key, table }: Search): string => {
  if (key === undefined) return table.name
  return `${table.name}.${key.column === Tables.rowid ? "rowid" : table.keys.get(key.column)}`
}

/**
 * Calls `use` with a temporary database that has run the migrations and has the state machine's SQL
 * functions.
 */
const withDatabase = <A>(
  scripts: ReadonlyArray<string>,
  functions: Functions.Own,
  use: (db: DatabaseSync) => A
): A => {
  const { db } = inMemory(scripts)
  try {
    for (const [name, body] of functions) Functions.install(db, name, body)
    return use(db)
  } finally {
    db.close()
  }
}
