/**
 * Bounds recursive common table expressions, because a running statement cannot be interrupted.
 *
 * Each gets one more recursive term, which yields no row but calls a function for every row of the recursion,
 * and a LIMIT that restarts the count. So the bound is on the rows of one run, whatever the plan, and
 * reaching it is an error.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"

const maxRows = 1_000_000

const start = `${Rules.reservedPrefix}start`

/** The function that is called for each row of a recursion. */
export const step = `${Rules.reservedPrefix}step`

/** In a query, the rows of all recursions also count against its `RowBudget`. */
export const install = (db: DatabaseSync, budget?: { spend(): void; watchSpace(): void }): void => {
  /** For each recursion of the running statement, by its number. */
  const rows: Array<number> = []
  db.function(start, { directOnly: true }, (number) => {
    rows[number as number] = 0
    return null
  })
  db.function(step, { directOnly: true }, (number) => {
    budget?.spend()
    budget?.watchSpace()
    if (++rows[number as number]! <= maxRows) return 0
    throw new Error(
      `a recursion has more than ${maxRows} rows; if the data can have a cycle, use UNION instead of UNION ALL, or limit the depth`
    )
  })
}

/**
 * The statement with a bound in each of these recursions. The authorizer reports only names, so namesakes get
 * one too.
 */
export const bound = (db: DatabaseSync, statement: string, names: ReadonlySet<string>): string => {
  const recursive = new Set(Array.from(names, Rules.toPlainName))
  const findRecursions = (text: string) =>
    Rules.findCtes(text).flatMap((cte) => {
      const operator = /.*\b(UNION\s+ALL|UNION)\b/is.exec(cte.outline)?.[1]
      return operator !== undefined && recursive.has(cte.plainName) ? { ...cte, operator } : []
    })
  const stored = Catalog.definitionsOf(db).flatMap(({ sql }) => findRecursions(sql))
  const found = findRecursions(statement)
  const unbounded =
    stored[0]?.plainName ?? Array.from(recursive).find((name) => !found.some((cte) => cte.plainName === name))
  if (unbounded !== undefined)
    throw new Error(
      `a view or trigger has a recursion named ${unbounded}, which might never end; write it in the statement, under another name`
    )

  const insertions = found.flatMap(({ bodyAt, name, operator, outline }, number): Array<[number, string]> => {
    const term = `\n${operator} SELECT * FROM ${name} WHERE ${step}(${number}) `
    const termAt = bodyAt + outline.search(/\bORDER\s+BY\b|\bLIMIT\b|$/i)
    const restart = ` coalesce(${start}(${number}), `
    const limit = /\bLIMIT\b(.*?)(?=,|\bOFFSET\b|$)/dis.exec(outline)?.indices?.[1]
    return limit === undefined
      ? [
          [termAt, term],
          [bodyAt + outline.length, ` LIMIT${restart}-1)`]
        ]
      : [
          [termAt, term],
          [bodyAt + limit[0], restart],
          [bodyAt + limit[1], ") "]
        ]
  })
  return insertions
    .toSorted(([one], [other]) => one - other)
    .reduceRight((text, [at, inserted]) => text.slice(0, at) + inserted + text.slice(at), statement)
}
