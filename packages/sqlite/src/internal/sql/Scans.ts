/** Finds statements that read, or depend on, a whole table. Without statistics a plan does not depend on the rows, so no data is needed. */
import * as Analysis from "../live/Analysis.ts"
import { inMemory } from "./Database.ts"
import * as Functions from "./Functions.ts"

/**
 * A statement whose time grows with the size of a table.
 *
 * @category models
 * @since 0.1.0
 */
export interface FullScan {
  /** The command or query that has run it. */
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

/** For each handler with these statements, the sorted tables that it reads other than by a key, if there are any. */
export const findWholeTables = (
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
        const searches = Array.from(texts).flatMap(readsOf)
        const tables = new Set(searches.flatMap(({ key, table }) => (key === undefined ? table.name : [])))
        return tables.size === 0 ? [] : [[handler, Array.from(tables).sort()]]
      })
    )
  } finally {
    db.close()
  }
}
