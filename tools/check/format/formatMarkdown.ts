/** Formats a Markdown page for `pnpm format` (see `main.ts`). */
import { format } from "oxfmt"
import { rewriteProse } from "../markdown/codeBlocks.ts"

/**
 * Wraps the prose of a page with oxfmt, and then undoes two things for which oxfmt has no option:
 *
 * - It pads every table cell to the width of its column, which doubles the size of our tables.
 * - It puts an empty line between a code block and the comment that marks it, such as `<!-- example: … -->`.
 *
 * The code in code blocks is not formatted, because most blocks are excerpts of files. Throws if oxfmt
 * reports an error.
 */
export const formatMarkdown = async (file: string, text: string, printWidth: number): Promise<string> => {
  const options = { printWidth, proseWrap: "always", embeddedLanguageFormatting: "off" } as const
  const { code: formatted, errors } = await format(file, text, options)
  if (errors.length > 0) throw new Error(`Cannot format ${file}: ${errors[0]!.message}`)
  return attachMarkers(rewriteProse(formatted, unpadTables))
}

const tableRow = /^ *\|.*\|$/gm

const unpadTables = (prose: string): string => prose.replaceAll(tableRow, unpadRow)

/** The spaces before or after a `|`, except for the indentation of the row. */
const cellPadding = /(?<=\S) +(?=\|)|(?<=\|) +/g

/** The dashes of a cell in the row below the table's header, without the colons that align the column. */
const longDashes = /(?<=\| :?)-{4,}(?=:? \|)/g

const unpadRow = (row: string): string => row.replaceAll(cellPadding, " ").replaceAll(longDashes, "---")

/** Removes the empty line between an HTML comment and a code block that names its language. */
const attachMarkers = (page: string): string => page.replaceAll(/-->\n\n(?= *```\w)/g, "-->\n")
