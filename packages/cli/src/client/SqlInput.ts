/**
 * Checks the text that `effect-raft sql` is given, and splits it for --lines.
 *
 * A part of a statement can be valid by itself, as `DELETE FROM orders` is without its WHERE clause. So the
 * whole input is checked before any of it is sent, and a failure here means that nothing was run.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { DatabaseSync } from "node:sqlite"
import { type CommandFailed, misuse } from "../ExitCode.ts"
import * as TerminalText from "../output/TerminalText.ts"

export interface Line {
  /** The line number in the input, starting at 1. */
  readonly number: number
  readonly statement: string
}

/**
 * Matches a string or a quoted name, or captures a comment. One search must find both, because a string may
 * contain `--`, and a comment may contain a quote. A block comment that is not closed does not match.
 */
const quotedOrComment = /'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]|(--[^\n]*|\/\*[^]*?\*\/)/g

const removeQuoted = (text: string): string =>
  text.replaceAll(quotedOrComment, (_, comment: string | undefined) => comment ?? "''")

/** Keeps the line feeds of a block comment, so that the later lines keep their numbers. */
const removeComments = (text: string): string =>
  text.replaceAll(quotedOrComment, (found, comment: string | undefined) =>
    comment === undefined ? found : comment.replaceAll(/[^\n]+/g, " ")
  )

/** Why SQLite would ignore a part of the text that an editor shows as SQL; `undefined` if it would not. */
export const findProblem = (text: string): string | undefined => {
  if (text.includes("\0"))
    return "The input has a NUL character, as UTF-16 does, so nothing was run. Save it as UTF-8, without NULs"
  // Only a line feed ends a `--` comment.
  if (/\r[ \t]*\S/.test(removeQuoted(text)))
    return "The input has a carriage return (CR) as a line end, so nothing was run. Save it with LF or CRLF line ends"
  if (removeQuoted(removeComments(text)).includes("/*"))
    return "The input has a comment that begins with /* and never ends, so nothing was run. End it with */"
  return undefined
}

/** Returns the lines that have more than comments. Fails unless each of them is a whole statement. */
export const toLines = Effect.fnUntraced(function* (
  text: string
): Effect.fn.Return<ReadonlyArray<Line>, CommandFailed> {
  const lines = removeComments(text)
    .split("\n")
    .map((line, index) => ({ number: index + 1, statement: line.trim() }))
    .filter(({ statement }) => /[^\s;]/.test(statement))
  using parser = openParser()
  for (const { number, statement } of lines) {
    const error = findSyntaxError(parser, statement)
    if (error !== undefined)
      return yield* misuse(
        `Line ${number} is not a whole statement (${TerminalText.escape(error.slice(0, 200))}), so nothing was run. ` +
          "With --lines, each statement must be on one line"
      )
  }
  return lines
})

/** Opens an empty database, on which statements are prepared but never run. */
const openParser = (): DatabaseSync => {
  // The module is loaded here, so that the other commands start without it.
  const { constants, DatabaseSync } = process.getBuiltinModule("node:sqlite")
  const db = new DatabaseSync(":memory:")
  // A PRAGMA can take effect as soon as it is prepared.
  db.setAuthorizer((action) =>
    action === constants.SQLITE_PRAGMA ? constants.SQLITE_DENY : constants.SQLITE_OK
  )
  return db
}

/**
 * The errors of SQLite's parser. They have the same code as "no such table", so only the text identifies
 * them.
 */
const syntaxError = /^incomplete input$|^unrecognized token: |: syntax error$/

/** Any other error is left to the cluster, which has the tables and functions that this database lacks. */
const findSyntaxError = (parser: DatabaseSync, statement: string): string | undefined => {
  try {
    parser.prepare(statement)
    return undefined
  } catch (cause) {
    const message = ErrorText.messageOf(cause)
    return syntaxError.test(message) ? message : undefined
  }
}
