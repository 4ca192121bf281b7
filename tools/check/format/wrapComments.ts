/** Wraps long comments in TypeScript files for `pnpm format` (see `main.ts`). */

/**
 * How a line comment starts if it must keep a line of its own: as a directive for a tool (oxlint, oxfmt, our
 * `guide:` regions, or one with `@`), as a list item, or as a table row.
 */
const notProse = String.raw`oxlint-|oxfmt-|guide: |@|[-*|] |\d\. `

/** A `//` line of prose. The `\S` leaves out empty lines and indented text, such as sample code. */
const proseLine = String.raw`// (?!${notProse})\S.*`

/** Consecutive lines of prose with the same indentation, which is captured. */
const paragraph = new RegExp(String.raw`^( *)${proseLine}(?:\n\1${proseLine})*`, "gm")

/** A docstring that is alone on its line. It captures the indentation and the text. */
const oneLineDocstring = /^( *)\/\*\* ((?:(?!\*\/).)*) \*\/$/gm

/**
 * Wraps the two kinds of comment that oxfmt leaves too long: `//` comments, and one-line docstrings whose
 * text would fit without the delimiters.
 */
export const wrapComments = (source: string, printWidth: number): string =>
  source
    .replaceAll(paragraph, (comment, indent: string) => wrapParagraph(comment, indent, printWidth))
    .replaceAll(oneLineDocstring, (comment, indent: string, text: string) =>
      comment.length <= printWidth ? comment : `${indent}/**\n${indent} * ${text}\n${indent} */`
    )

/** A paragraph whose lines all fit keeps its line breaks. Otherwise, the whole paragraph is wrapped anew. */
const wrapParagraph = (comment: string, indent: string, printWidth: number): string => {
  const fits = comment.split("\n").every((line) => line.length <= printWidth)
  if (fits) return comment
  const text = comment.replaceAll(/^ *\/\/ /gm, "")
  return fillLines(text, `${indent}// `, printWidth)
}

/** Puts as many words on each line as fit, and starts each line with `prefix`. A word is never split. */
const fillLines = (text: string, prefix: string, printWidth: number): string => {
  const lines: Array<string> = []
  for (const word of text.trim().split(/\s+/)) {
    const lastLine = lines.at(-1)
    const fitsOnLastLine = lastLine !== undefined && `${lastLine} ${word}`.length <= printWidth
    if (fitsOnLastLine) lines[lines.length - 1] = `${lastLine} ${word}`
    else lines.push(prefix + word)
  }
  return lines.join("\n")
}
