/** Shows a statement to an operator: its text without values, and its plan. */
import type { DatabaseSync } from "node:sqlite"

const maxTextLength = 4_000

/**
 * A name, a comment, or else a literal. Names come before numbers, because they may contain digits. The
 * numbers in `GROUP BY 1, 2` count as names: they are columns, and the plan depends on them.
 */
const tokens =
  /x?(?:'[^']*')+|(BY(?:[\s,]+\d\d?(?:\s+(?:ASC|DESC))?(?=\s*(?:[,;)]|$|(?:HAVING|ORDER|LIMIT)\b)))+|"[^"]*"|`[^`]*`|\[[^\]]*\]|[a-z_\u0080-\uffff][\w$\u0080-\uffff]*|\?\d*)|(--[^\n]*|\/\*[^]*?(?:\*\/|$))|\.?\d(?:e[+-]|[\w.])*/gi

/**
 * The text on one line, with `?` for each literal, since operators and query builders write values into it.
 * Lists of any length become the same text, so that they share a line of the statistics.
 */
export const normalize = (statement: string): string => {
  const text = statement
    .replaceAll(tokens, (_, name?: string, comment?: string) => name ?? (comment === undefined ? "?" : " "))
    .replaceAll(/\s+/g, " ")
    .replaceAll(/\bIN ?\([?, ]+\)/gi, "IN (?)")
    .trim()
  return text.length > maxTextLength ? `${text.slice(0, maxTextLength).toWellFormed()}…` : text
}

/** The steps of a statement that has passed the `Rules`, indented as a tree. Placeholders need no values. */
export const readPlan = (db: DatabaseSync, statement: string): ReadonlyArray<string> => {
  const depths = new Map<unknown, number>()
  return db
    .prepare(`EXPLAIN QUERY PLAN ${statement.replace(/^[\s;]+/, "")}`)
    .all()
    .map(({ detail, id, parent }) => {
      const depth = (depths.get(parent) ?? -1) + 1
      depths.set(id, depth)
      return "  ".repeat(depth) + String(detail)
    })
}
