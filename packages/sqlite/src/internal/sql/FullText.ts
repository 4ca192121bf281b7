/**
 * Works around two behaviours of FTS5, SQLite's full-text search. One would make nodes give different
 * answers, and the other would stop them.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"
import * as SqlText from "./SqlText.ts"

/**
 * Call this just before a rollback of statements that may have set an option of an FTS5 table, such as
 * `rank`.
 *
 * FTS5 caches its options in the connection, and keeps the new value even if the statement that set it is
 * rolled back. This node would then rank results differently from one that has restarted. When a rollback
 * undoes a change of the schema, SQLite connects its virtual tables again, and they reread their options. So
 * we create a table whose only purpose is to be rolled back.
 */
export const forgetOptionsOnRollback = (db: DatabaseSync): void =>
  db.exec(`CREATE TEMP TABLE ${Rules.reservedPrefix}undone (a)`)

/**
 * Matches an ORDER BY that has a single column, and captures that column. It is for a text that
 * `SqlText.mask` has masked, where a quoted name is a run of `#`.
 */
const orderByOneColumn = /\bORDER\s+BY\s*([\w#.]+)(?:\s*(?:ASC|DESC)\b)?(?=\s*(?:LIMIT\b|[);]|$))/dgi

/**
 * Returns a statement with the same result, in which FTS5 does not do the sorting for `ORDER BY rank`.
 *
 * An FTS5 table with the option `content` indexes another table, and a bug in the application can make the
 * two disagree. Usually that fails only the statement (see `Errors.toContentMismatch`). But FTS5 sorts by
 * rank with an inner statement, where the mismatch is reported as a damaged file. SQLite then refuses to
 * commit the open transaction, which stops the node.
 *
 * FTS5 takes over the sorting only if ORDER BY has a single term. So we repeat that term, as in `ORDER BY
 * rank, rank`, and SQLite does the sorting. Throws if that does not help, for example because the ORDER BY is
 * in a view.
 */
export const avoidOwnSort = (db: DatabaseSync, statement: string): string => {
  if (Catalog.contentTablesOf(db).length === 0 || !isSortedByFts5(db, statement)) return statement
  let rewritten = statement
  // Going from the last clause to the first keeps the offsets of the remaining ones valid.
  for (const clause of Array.from(SqlText.mask(statement).matchAll(orderByOneColumn)).toReversed()) {
    const column = statement.slice(...clause.indices![1]!)
    const clauseEnd = clause.index + clause[0].length
    rewritten = `${rewritten.slice(0, clauseEnd)}, ${column}${rewritten.slice(clauseEnd)}`
  }
  if (isSortedByFts5(db, rewritten))
    throw new Error(
      "this ORDER BY rank would stop the node if a full-text index did not match its content table; write ORDER BY +rank"
    )
  return rewritten
}

/**
 * A query plan shows the search of an FTS5 table as "VIRTUAL TABLE INDEX 32:…". FTS5 sets this bit in that
 * number if it sorts the rows by rank itself.
 */
const sortsByRankFlag = 0x20

const isSortedByFts5 = (db: DatabaseSync, statement: string): boolean => {
  // This skips leading comments and semicolons.
  const start = SqlText.mask(statement).search(/[^\s;]/)
  const steps = db.prepare(`EXPLAIN QUERY PLAN ${statement.slice(start)}`).all()
  return steps.some(({ detail }) => {
    const flags = /VIRTUAL TABLE INDEX (\d+):/.exec(String(detail))?.[1]
    return flags !== undefined && (Number(flags) & sortsByRankFlag) !== 0
  })
}
