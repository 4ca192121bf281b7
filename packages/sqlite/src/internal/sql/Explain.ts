/**
 * Describes a statement for an operator: its text without any values, and its query plan. `StatementStats`
 * shows both in its statistics and warnings, and `BuiltIns` shows the plan in `effect-raft sql`.
 */
import type { DatabaseSync } from "node:sqlite"

/** A longer text is cut off. */
const maxTextLength = 4_000

/**
 * A string or a blob. A doubled quote inside a string looks like two adjacent strings, so those are one
 * token.
 */
const stringLiteral = /x?(?:'[^']*')+/

/**
 * The `BY 1, 2 DESC` of GROUP BY or ORDER BY. Such numbers are not values but columns, and the plan depends
 * on them. A number counts only if it has one or two digits and is a whole term, unlike that in `ORDER BY 42
 * = age`.
 */
const columnNumbers = /BY(?:[\s,]+\d\d?(?:\s+(?:ASC|DESC))?(?=\s*(?:[,;)]|$|(?:HAVING|ORDER|LIMIT)\b)))+/

const quotedName = /"[^"]*"|`[^`]*`|\[[^\]]*\]/
const nameOrKeyword = /[a-z_\u0080-\uffff][\w$\u0080-\uffff]*/
const placeholder = /\?\d*/
const sqlComment = /--[^\n]*|\/\*[^]*?(?:\*\/|$)/
const numberLiteral = /\.?\d(?:e[+-]|[\w.])*/

/**
 * The tokens that `normalize` keeps. They are matched so that the digits and quotes inside them are not taken
 * for literals.
 */
const keptToken = [columnNumbers, quotedName, nameOrKeyword, placeholder]
  .map(({ source }) => source)
  .join("|")

/** The first group captures a token to keep, and the second a comment. Any other match is a literal. */
const tokens = new RegExp(
  `${stringLiteral.source}|(${keptToken})|(${sqlComment.source})|${numberLiteral.source}`,
  "gi"
)

/**
 * Returns the statement on one line, without comments, and with `?` for each literal. Operators and query
 * builders write values into the text, and those must not reach statistics or logs. `IN` lists of all lengths
 * become `IN (?)`, so that they share one line of the statistics.
 */
export const normalize = (statement: string): string => {
  const text = statement
    .replaceAll(tokens, (_, kept?: string, comment?: string) => {
      if (kept !== undefined) return kept
      return comment === undefined ? "?" : " "
    })
    .replaceAll(/\s+/g, " ")
    .replaceAll(/\bIN ?\([?, ]+\)/gi, "IN (?)")
    .trim()
  // The cut may split a surrogate pair, which `toWellFormed` repairs.
  return text.length > maxTextLength ? `${text.slice(0, maxTextLength).toWellFormed()}…` : text
}

/**
 * Returns the steps of a statement's query plan, indented as a tree. The statement must have passed the
 * `Rules`, because it is prepared here without any check. Its placeholders need no values.
 */
export const readPlan = (db: DatabaseSync, statement: string): ReadonlyArray<string> => {
  const depthById = new Map<unknown, number>()
  return db
    .prepare(`EXPLAIN QUERY PLAN ${statement.replace(/^[\s;]+/, "")}`)
    .all()
    .map(({ detail, id, parent }) => {
      const parentDepth = depthById.get(parent)
      const depth = parentDepth === undefined ? 0 : parentDepth + 1
      depthById.set(id, depth)
      return "  ".repeat(depth) + String(detail)
    })
}
