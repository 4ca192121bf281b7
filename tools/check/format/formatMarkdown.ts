import { format } from "oxfmt"

const codeBlockOrTableRow = /^ *(`{3,})[^]*?^ *\1$|^ *\|.*\|$/gm

/**
 * Wraps the prose of a page with oxfmt, and then undoes two things for which oxfmt has no option. It pads
 * every table cell to the width of its column, which doubles the size of our tables. And it separates a code
 * block from its marker, such as `<!-- example: … -->`. The code itself stays as it is, because most blocks
 * are excerpts of files.
 */
export const formatMarkdown = async (file: string, text: string, printWidth: number): Promise<string> => {
  const options = { printWidth, proseWrap: "always", embeddedLanguageFormatting: "off" } as const
  const { code, errors } = await format(file, text, options)
  if (errors.length > 0) throw new Error(`Cannot format ${file}: ${errors[0]!.message}`)
  return code
    .replaceAll(codeBlockOrTableRow, (found, fence?: string) => (fence === undefined ? unpad(found) : found))
    .replaceAll(/-->\n\n(?= *```\w)/g, "-->\n")
}

const unpad = (row: string) =>
  row.replaceAll(/(?<=\S) +(?=\|)|(?<=\|) +/g, " ").replaceAll(/(?<=\| :?)-{4,}(?=:? \|)/g, "---")
