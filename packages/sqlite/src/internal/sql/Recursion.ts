/**
 * Limits the rows of recursive common table expressions (CTEs), here called _recursions_. `node:sqlite`
 * cannot interrupt a running statement, so an endless recursion would block the node forever. `Statements`
 * rewrites each statement that has one with `bound`, which adds the third and fourth lines of this example:
 *
 * ```sql
 * WITH n(i) AS (
 *   SELECT 1 UNION ALL SELECT i + 1 FROM n
 *   UNION ALL SELECT * FROM n WHERE raft_step(0)
 *   LIMIT coalesce(raft_start(0), -1)
 * )
 * ```
 *
 * The argument 0 is the number of the recursion within its statement. The added recursive term yields no
 * rows, but calls `raft_step` for every row of the recursion, and that throws beyond `maxRows`. SQLite
 * evaluates the LIMIT each time that it starts the recursion, and `raft_start` then resets the count. So the
 * limit applies to each run by itself, and it does not matter how often the query plan runs the recursion.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"
import * as SqlText from "./SqlText.ts"

/**
 * The most rows in one run of a recursion. Every node must have the same limit, because it also applies to
 * replayed statements and to migrations.
 */
const maxRows = 1_000_000

/** The name of the SQL function that is called at the start of a recursion. It returns NULL. */
const start = `${Rules.reservedPrefix}start`

/** The name of the SQL function that is called for each row of a recursion. It returns 0, for false. */
export const step = `${Rules.reservedPrefix}step`

/**
 * Registers the two SQL functions on a connection. If that has a `RowBudget`, each row of a recursion also
 * counts as a visited row.
 */
export const install = (db: DatabaseSync, budget?: { spend(): void; watchSpace(): void }): void => {
  /** The rows so far in each recursion of the running statement, indexed by the recursion's number. */
  const rowCounts: Array<number> = []
  db.function(start, { directOnly: true }, (number) => {
    rowCounts[number as number] = 0
    return null
  })
  db.function(step, { directOnly: true }, (number) => {
    budget?.spend()
    budget?.watchSpace()
    const rows = rowCounts[number as number]! + 1
    rowCounts[number as number] = rows
    if (rows <= maxRows) return 0
    throw new Error(
      `a recursion has more than ${maxRows} rows; if the data can have a cycle, use UNION instead of UNION ALL, or limit the depth`
    )
  })
}

/**
 * Returns the statement with a limit in each of its recursions. `names` are the recursions that SQLite's
 * authorizer has reported while the statement was prepared. It doesn't say where they are, so every CTE with
 * such a name and a UNION is rewritten.
 *
 * Throws if one of them may be in a view or a trigger, whose text is not part of the statement and so cannot
 * be rewritten.
 */
export const bound = (db: DatabaseSync, statement: string, names: ReadonlySet<string>): string => {
  const plainNames = new Set(Array.from(names, SqlText.toPlainName))
  const inSchema = Catalog.definitionsOf(db).flatMap(({ sql }) => findRecursions(sql, plainNames))
  const inStatement = findRecursions(statement, plainNames)
  const isInStatement = (name: string) => inStatement.some((cte) => cte.plainName === name)
  const unbounded = inSchema[0]?.plainName ?? Array.from(plainNames).find((name) => !isInStatement(name))
  if (unbounded !== undefined)
    throw new Error(
      `a view or trigger has a recursion named ${unbounded}, which might never end; write it in the statement, under another name`
    )

  // Insert from the end, so that the offsets of the remaining insertions stay valid.
  return inStatement
    .flatMap(listInsertions)
    .toSorted((one, other) => one.at - other.at)
    .reduceRight((result, { at, text }) => result.slice(0, at) + text + result.slice(at), statement)
}

type Recursion = ReturnType<typeof SqlText.findCtes>[number] & {
  /**
   * UNION or UNION ALL. The added term repeats the last operator of the body, so that the recursion treats
   * duplicate rows as before.
   */
  readonly operator: string
}

const findRecursions = (text: string, plainNames: ReadonlySet<string>): ReadonlyArray<Recursion> =>
  SqlText.findCtes(text).flatMap((cte) => {
    const operator = /.*\b(UNION\s+ALL|UNION)\b/is.exec(cte.outline)?.[1]
    return operator !== undefined && plainNames.has(cte.plainName) ? { ...cte, operator } : []
  })

/** Text to insert at an offset in the original statement. */
interface Insertion {
  readonly at: number
  readonly text: string
}

const listInsertions = (
  { bodyAt, name, operator, outline }: Recursion,
  number: number
): ReadonlyArray<Insertion> => {
  // The added term comes after the other terms. Its line break ends a `--` comment that may precede it.
  const countingTerm = {
    at: bodyAt + outline.search(/\bORDER\s+BY\b|\bLIMIT\b|$/i),
    text: `\n${operator} SELECT * FROM ${name} WHERE ${step}(${number}) `
  }
  const openCoalesce = ` coalesce(${start}(${number}), `
  const ownLimit = /\bLIMIT\b(.*?)(?=,|\bOFFSET\b|$)/dis.exec(outline)?.indices?.[1]
  // A LIMIT of -1 means that there is none.
  if (ownLimit === undefined)
    return [countingTerm, { at: bodyAt + outline.length, text: ` LIMIT${openCoalesce}-1)` }]
  // The recursion has a LIMIT already. Wrap its first expression in `coalesce`, which keeps its value.
  const [limitStart, limitEnd] = ownLimit
  return [
    countingTerm,
    { at: bodyAt + limitStart, text: openCoalesce },
    { at: bodyAt + limitEnd, text: ") " }
  ]
}
