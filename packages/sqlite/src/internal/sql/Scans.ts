/**
 * Finds statements that read a whole table, and what queries depend on. Without statistics a plan does not
 * depend on the rows, so no data is needed.
 */
import * as Analysis from "../live/Analysis.ts"
import * as Keys from "../live/Keys.ts"
import type { Search } from "../live/Searches.ts"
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

/** `handlers` has the name of a handler for the text of each statement. */
export const find = (
  scripts: ReadonlyArray<string>,
  handlers: ReadonlyMap<string, string>,
  functions: Functions.Own
): ReadonlyArray<FullScan> => {
  const { db } = inMemory(scripts)
  try {
    for (const [name, body] of functions) Functions.install(db, name, body)
    return Array.from(handlers).flatMap(([statement, handler]) => {
      const steps = db
        .prepare(`EXPLAIN QUERY PLAN ${statement}`)
        .all()
        .map((step) => String(step["detail"]))
      // The steps that make an intermediate result are listed too.
      const intermediate = steps.map((step) => /^(?:MATERIALIZE|CO-ROUTINE) (\S+)/.exec(step)?.[1])
      return steps
        .filter((step) => /^SCAN (?!.*(CONSTANT ROW|VALUES CLAUSE|VIRTUAL TABLE))|USING AUTOMATIC/.test(step))
        .filter((step) => !intermediate.includes(step.split(" ")[1]))
        .map((plan) => ({ handler, statement, plan }))
    })
  } finally {
    db.close()
  }
}

const describeSearch = ({ key, table }: Search): string => {
  if (key === undefined) return table.name
  return `${table.name}.${key.column === Keys.rowid ? "rowid" : table.keys.get(key.column)}`
}

/**
 * For each handler that has read a table, the sorted columns by which it searches, and tables that it reads
 * otherwise.
 */
export const findDependencies = (
  scripts: ReadonlyArray<string>,
  statements: ReadonlyArray<readonly [handler: string, texts: ReadonlySet<string>]>,
  functions: Functions.Own
): Record<string, ReadonlyArray<string>> => {
  const { db } = inMemory(scripts)
  try {
    for (const [name, body] of functions) Functions.install(db, name, body)
    const { readsOf } = Analysis.make(db)
    return Object.fromEntries(
      statements.flatMap(([handler, texts]) => {
        const names = new Set(Array.from(texts).flatMap(readsOf).map(describeSearch))
        return names.size === 0 ? [] : [[handler, Array.from(names).sort()]]
      })
    )
  } finally {
    db.close()
  }
}
