/**
 * Rewrites a statement into its _metered_ form, which reports each row that it visits to the connection's
 * `RowBudget`. That form has a WITH clause which hides each table behind a common table expression (CTE) of
 * the same name:
 *
 * ```sql
 * WITH "users" AS NOT MATERIALIZED (SELECT * FROM main."users" WHERE raft_visit(_rowid_ = 0))
 * SELECT name FROM users
 * ```
 *
 * Only statements that read are metered, in commands as well as in queries. One that writes is left alone,
 * because it must run with the same plan when it is replayed.
 */
import type { DatabaseSync, StatementSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Errors from "./Errors.ts"
import * as QuerySpace from "./QuerySpace.ts"
import * as Recursion from "./Recursion.ts"
import { visit, visitAndWatch } from "./RowBudget.ts"
import * as SqlText from "./SqlText.ts"
import type { Prepared } from "./Statements.ts"

/**
 * Prepares the metered form of a statement, stores it in `prepared.metered`, and returns it. It also sets
 * `prepared.maySpill`, and `prepared.unwatched` if a part of the statement could spill without a call of
 * `RowBudget.watchSpace`.
 */
export const meter = (db: DatabaseSync, prepared: Prepared): StatementSync => {
  const source = prepared.statement.sourceSQL
  // Skip leading comments and semicolons, so that WITH or EXPLAIN can be put in front.
  const text = source.slice(SqlText.mask(source).search(/[^\s;]/))
  prepared.maySpill = QuerySpace.maySpill(db, text)
  const meteredText = addCounting(db, text, prepared.maySpill ? visitAndWatch : visit)
  if (prepared.maySpill)
    prepared.unwatched = QuerySpace.findUnwatched(db, meteredText, [visitAndWatch, Recursion.step])
  prepared.metered =
    meteredText === text
      ? prepared.statement
      : db.prepare(meteredText, { readBigInts: true, returnArrays: true })
  return prepared.metered
}

/**
 * Returns a statement with the same result, which calls `visitFunction` for the rows that it visits.
 *
 * The CTEs are tried one at a time. One is left out if the statement would fail with it, as with INDEXED BY,
 * or would scan more tables than before. The rows of that table are then not counted.
 */
const addCounting = (db: DatabaseSync, text: string, visitFunction: string): string => {
  if (needsRealTables(text)) return text
  // A statement can have only one WITH clause, so its own CTEs follow the added ones.
  const ownWith = /^WITH\b(\s*RECURSIVE\b)?/i.exec(SqlText.mask(text))?.[0]
  const afterCtes = ownWith === undefined ? text : `, ${text.slice(ownWith.length)}`
  const prependCtes = (ctes: ReadonlyArray<string>) => `WITH ${ctes.join()} ${afterCtes}`
  const originalScans = countScans(db, text)
  const isHarmless = (ctes: ReadonlyArray<string>) => {
    try {
      return countScans(db, prependCtes(ctes)) <= originalScans
    } catch (cause) {
      if (Errors.isFault(cause)) throw cause
      return false
    }
  }
  const accepted: Array<string> = []
  for (const cte of listCtes(db, text, visitFunction)) if (isHarmless([...accepted, cte])) accepted.push(cte)
  return accepted.length === 0 ? text : prependCtes(accepted)
}

/** The steps of a statement's plan that read a whole table, which includes building an automatic index. */
const countScans = (db: DatabaseSync, text: string): number =>
  db
    .prepare(`EXPLAIN QUERY PLAN ${text}`)
    .all()
    .filter(({ detail }) => /^SCAN |USING AUTOMATIC/.test(String(detail))).length

/**
 * Whether a CTE in place of a table could change the result without causing an error. SQLite accepts NOT
 * INDEXED on a CTE, but ignores it.
 */
const needsRealTables = (text: string): boolean =>
  hasBareRowid(text) || /\bNOT\s+INDEXED\b/i.test(SqlText.mask(text))

/**
 * Whether the text names a rowid without its table. A CTE has no rowid, so SQLite could silently take that of
 * a table in an outer query instead.
 */
const hasBareRowid = (text: string): boolean => /(?<![\w.]["`[]?)(rowid|oid|_rowid_)\b/i.test(text)

/**
 * The CTEs that may be added to a statement: first those for its views, and then those for the tables that it
 * or these views may read. A stored view reads the real tables, whatever CTEs the statement has. So the view
 * is replaced by a copy in the WITH clause, which reads the counting CTEs.
 */
const listCtes = (db: DatabaseSync, text: string, visitFunction: string): ReadonlyArray<string> => {
  const definitions = Catalog.definitionsOf(db)
  const catalog = Catalog.tablesOf(db)
  // If one of the statement's own CTEs is named like a table, a copy of a view would read that CTE instead of
  // the table. So no views are copied then.
  const ownCteNames = SqlText.findCtes(text).map(({ plainName }) => plainName)
  const hidesTable = catalog.some(({ name }) => ownCteNames.includes(SqlText.toPlainName(name)))
  const views = hidesTable ? [] : findViewDefinitions(text, catalog, definitions)
  const tables = findMentioned([text, ...views].join(), catalog, "table")
  return [...views.map(toViewCte), ...tables.map((table) => toCountingCte(db, table, visitFunction))]
}

/** The tables or views whose names occur anywhere in the text. A false match only adds an unused CTE. */
const findMentioned = (text: string, catalog: ReadonlyArray<Catalog.Table>, type: Catalog.Table["type"]) =>
  catalog.filter((table) => table.type === type && text.toLowerCase().includes(table.name.toLowerCase()))

/**
 * The CREATE VIEW statements of the views that the text may read, directly or through other views. It leaves
 * out the views that need real tables.
 */
const findViewDefinitions = (
  text: string,
  catalog: ReadonlyArray<Catalog.Table>,
  definitions: ReturnType<typeof Catalog.definitionsOf>
): ReadonlyArray<string> => {
  // The loop also visits the definitions that it adds to this set.
  const sources = new Set([text])
  for (const source of sources)
    for (const view of findMentioned(source, catalog, "view"))
      for (const { name, sql } of definitions)
        if (name === view.name && sql.startsWith("CREATE VIEW") && !needsRealTables(sql)) sources.add(sql)
  sources.delete(text)
  return Array.from(sources)
}

/** Turns `CREATE VIEW v AS …` into `v AS NOT MATERIALIZED (…)`. */
const toViewCte = (definition: string): string => {
  const bodyAt = SqlText.mask(definition).search(/\bAS\b/i) + "AS".length
  const head = definition.slice("CREATE VIEW".length, bodyAt)
  // The line break ends a `--` comment at the end of the view.
  return `${head} NOT MATERIALIZED (${definition.slice(bodyAt)}\n)`
}

/**
 * A CTE that has the name and the rows of a table, and calls `visitFunction` for each row.
 *
 * The call ignores its arguments, but they decide when SQLite makes it. They use only the table's key, which
 * every index contains. So the call comes before the statement's other conditions, and the rows that those
 * reject are counted too. Each argument is a comparison, because its result is cheap to pass to JavaScript.
 */
const toCountingCte = (
  db: DatabaseSync,
  { name, withoutRowid }: Catalog.Table,
  visitFunction: string
): string => {
  const keyColumns = withoutRowid === 0 ? ["_rowid_"] : Catalog.keyColumnsOf(db, name)
  const table = Catalog.quote(name)
  const comparisons = keyColumns.map((column) => `${column} = 0`)
  return `${table} AS NOT MATERIALIZED (SELECT * FROM main.${table} WHERE ${visitFunction}(${comparisons.join()}))`
}
