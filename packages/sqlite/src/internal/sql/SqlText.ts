/**
 * Finds things in the text of SQL statements, for the `Rules` and for the files that rewrite statements or
 * read the schema.
 *
 * This is not a parser. It runs regular expressions over the _masked_ text, in which strings, quoted names
 * and comments are overwritten (see `mask`). The results decide which migrations a node accepts, so they must
 * be the same in all releases.
 */

/** A regular expression that matches the parts one after the other. */
const inSequence = (parts: ReadonlyArray<RegExp>, flags: string): RegExp =>
  new RegExp(parts.map(({ source }) => source).join(""), flags)

/** A regular expression that matches any one of the parts. */
const anyOf = (parts: ReadonlyArray<RegExp>, flags: string): RegExp =>
  new RegExp(parts.map(({ source }) => source).join("|"), flags)

// Each of these also matches if it is not closed.
const stringLiteral = /'[^']*'?/
const nameInQuotes = /"[^"]*"?/
const nameInBackticks = /`[^`]*`?/
const nameInBrackets = /\[[^\]]*\]?/
const lineComment = /--[^\n]*/
const blockComment = /\/\*[^]*?(?:\*\/|$)/

const literalsAndComments = anyOf(
  [stringLiteral, nameInQuotes, nameInBackticks, nameInBrackets, lineComment, blockComment],
  "g"
)

const isComment = (found: string): boolean => /^[-/]/.test(found)

/**
 * Overwrites comments with spaces, and strings and quoted names with `#`, so that a search for a keyword
 * cannot match inside them. The length stays the same, so an offset in the result also applies to the
 * original.
 */
export const mask = (text: string): string =>
  text.replaceAll(literalsAndComments, (found) => (isComment(found) ? " " : "#").repeat(found.length))

export const removeComments = (text: string): string =>
  text.replaceAll(literalsAndComments, (found) => (isComment(found) ? " " : found))

/**
 * Explains why SQLite would not run all of a migration's script as an editor shows it, or returns
 * `undefined`. SQLite stops reading at a NUL, and only a line feed ends a `--` comment.
 */
export const explainIgnoredText = (script: string): string | undefined => {
  const wayOut = "If a cluster has already applied it, leave it unchanged, and give it runAsIs: true"
  if (script.includes("\0"))
    return `it has a NUL character, as UTF-16 does, and SQLite stops reading there. Save it as UTF-8, without NULs. ${wayOut}`
  const hidesLines = script
    .matchAll(literalsAndComments)
    .some(([found]) => found.startsWith("--") && found.trimEnd().includes("\r"))
  return hidesLines
    ? `a comment ends with a carriage return (CR) alone, so SQLite would skip the lines after it. Save it with LF or CRLF line ends. ${wayOut}`
    : undefined
}

/** The first word of a statement, in upper case. */
export const keywordOf = (masked: string): string => /^[\s;]*(\w*)/.exec(masked)![1]!.toUpperCase()

const createVirtual = /^[\s;]*CREATE\s+VIRTUAL\b/
const upToAnOption = /.*[(,]\s*/
/** FTS5 accepts any prefix of an option's name. */
const contentOrPrefix = /(?:c|co|con|cont|conte|conten|content)/
const capturedValue = /\s*=\s*([^\s,)]*)/
const contentOption = inSequence([createVirtual, upToAnOption, contentOrPrefix, capturedValue], "dis")

/**
 * If the statement creates an FTS5 table with the option `content`, returns that option's value without
 * quotes.
 */
export const findContentTable = (statement: string): string | undefined => {
  const range = contentOption.exec(mask(statement))?.indices?.[1]
  return range === undefined ? undefined : unquote(statement.slice(...range))
}

/** Removes the quotes of a name or a string, if it has any. */
const unquote = (value: string): string => {
  const isQuoted = /^["'`[]/.test(value)
  if (!isQuoted) return value
  // Inside the quotes, a doubled quote stands for a single one.
  const closingQuote = value.at(-1)!
  return value.slice(1, -1).replaceAll(closingQuote.repeat(2), closingQuote)
}

/** The number of values that a statement takes, or `undefined` if a placeholder has a name. */
export const placeholdersIn = (masked: string): number | undefined => {
  // A named placeholder begins with `:`, `@` or `$`. But a `$` may also be inside an ordinary name.
  const hasNamed = /[:@]|(?<![\w$\u0080-\uffff])\$/.test(masked)
  if (hasNamed) return undefined
  // `?5` takes the fifth value, and a plain `?` takes the one after the highest so far.
  let count = 0
  for (const [, number] of masked.matchAll(/\?(\d*)/g))
    count = number === "" ? count + 1 : Math.max(count, Number(number))
  return count
}

/** Captures a word before a parenthesis or a comment. A closing quote and spaces may come in between. */
const possibleCalls = /(\w+)(?=["'`\]]?\s*(?:\(|--|\/\*))/g

/**
 * The functions that an index or a generated column in this statement may call, in lower case. The result can
 * also have words that are not functions.
 */
export const storedFunctionsIn = (statement: string): ReadonlyArray<string> =>
  findStoredExpressions(statement).flatMap((part) =>
    Array.from(part.matchAll(possibleCalls), ([, name]) => name!.toLowerCase())
  )

/** The whole text of a CREATE INDEX, or the `AS (…)` of each generated column in a table's definition. */
const findStoredExpressions = (statement: string): ReadonlyArray<string> => {
  const masked = mask(statement)
  if (/^[\s;]*CREATE\s+(UNIQUE\s+)?INDEX\b/i.test(masked)) return [statement]
  if (!/^[\s;]*(CREATE|ALTER)\s+TABLE\b/i.test(masked)) return []
  return Array.from(masked.matchAll(/\bAS\s*\(/gi), ({ index }) =>
    statement.slice(index, closingAfter(masked, index))
  )
}

/**
 * Finds the first opening parenthesis at or after `from`, and returns the offset of the one that closes it,
 * or the length of the text if there is none.
 */
export const closingAfter = (masked: string, from: number): number => {
  let depth = 0
  for (let at = from; at < masked.length; at++) {
    if (masked[at] === "(") depth++
    if (masked[at] === ")") {
      depth--
      if (depth === 0) return at
    }
  }
  return masked.length
}

/** A whole name, which is a run of `#` in a masked text if it was quoted. */
const capturedName = /((?<!#)#+|(?<![\w$\u0080-\uffff])[\w$\u0080-\uffff]+)\s*/
const optionalColumnList = /(?:\([^()]*\)\s*)?/
const asWithOptionalHint = /\bAS\s*(?:NOT\s+)?(?:MATERIALIZED\s*)?/
const beforeParenthesis = /(?=\()/

/**
 * Matches the head of a common table expression (CTE) in a masked text, such as `name (a, b) AS NOT
 * MATERIALIZED `, up to the parenthesis that opens its body.
 */
const cteHeads = inSequence([capturedName, optionalColumnList, asWithOptionalHint, beforeParenthesis], "gi")

/** A name without quotes and in lower case, so that different spellings of it are equal. */
export const toPlainName = (name: string): string => name.replaceAll(/["'`[\]]/g, "").toLowerCase()

/**
 * Finds the CTEs in a text, including nested ones. For each it returns:
 *
 * - `name`: its name as it is written, with any quotes.
 * - `plainName`: that name after `toPlainName`.
 * - `bodyAt`: the offset just after the parenthesis that opens its body.
 * - `outline`: its masked body, with spaces for whatever is in parentheses. So a search in the outline finds
 *   the CTE's own UNION or LIMIT, and not that of a subquery.
 */
export const findCtes = (text: string) => {
  const masked = mask(text)
  return Array.from(masked.matchAll(cteHeads), (head) => {
    const name = text.slice(head.index, head.index + head[1]!.length)
    const openingAt = head.index + head[0].length
    const bodyAt = openingAt + 1
    const outline = blankNested(masked.slice(bodyAt, closingAfter(masked, openingAt)))
    return { name, plainName: toPlainName(name), bodyAt, outline }
  })
}

/** Overwrites each outermost pair of parentheses with spaces, except for the closing parenthesis itself. */
const blankNested = (masked: string): string => {
  let depth = 0
  return masked.replaceAll(/[()]|[^()]+/g, (part) => {
    if (part === "(") depth++
    if (part === ")") depth--
    return depth === 0 ? part : " ".repeat(part.length)
  })
}
