/** Works around two habits of FTS5 that would stop nodes or make them differ. */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"

/**
 * A connection keeps an option such as `rank` although it was rolled back, so a restarted node would differ.
 * Undoing a change of the schema makes SQLite connect its virtual tables again.
 */
export const forgetOptionsOnRollback = (db: DatabaseSync): void =>
  db.exec(`CREATE TEMP TABLE ${Rules.reservedPrefix}undone (a)`)

/** In the number of the index that a plan shows for an FTS5 table. */
const sortsByRank = 0x20

const singleSortTerms = /\bORDER\s+BY\s*([\w#.]+)(?:\s*(?:ASC|DESC)\b)?(?=\s*(?:LIMIT\b|[);]|$))/dgi

/**
 * A statement with the same result, in which SQLite sorts by rank instead of FTS5. FTS5 sorts with a
 * statement of its own, and there reports an index that does not match its `content` table as a damaged file,
 * after which SQLite refuses to commit the open transaction. It sorts only by a single term, so each of those
 * is repeated.
 */
export const avoidOwnSort = (db: DatabaseSync, statement: string): string => {
  if (Catalog.contentTablesOf(db).length === 0 || !hasOwnSort(db, statement)) return statement
  const rewritten = Array.from(Rules.mask(statement).matchAll(singleSortTerms)).reduceRight((text, found) => {
    const end = found.index + found[0].length
    return `${text.slice(0, end)}, ${text.slice(...found.indices![1]!)}${text.slice(end)}`
  }, statement)
  if (hasOwnSort(db, rewritten))
    throw new Error(
      "this ORDER BY rank would stop the node if a full-text index did not match its content table; write ORDER BY +rank"
    )
  return rewritten
}

const hasOwnSort = (db: DatabaseSync, statement: string): boolean =>
  db
    .prepare(`EXPLAIN QUERY PLAN ${statement.slice(Rules.mask(statement).search(/[^\s;]/))}`)
    .all()
    .some(
      ({ detail }) => (Number(/VIRTUAL TABLE INDEX (\d+):/.exec(String(detail))?.[1]) & sortsByRank) !== 0
    )
