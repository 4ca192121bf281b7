/** Consecutive `//` lines of prose. Directives, indented lines, list items and table rows are left alone. */
const prose = String.raw`// (?!oxlint-|oxfmt-|guide: |@|[-*|] |\d\. )\S.*`
const paragraph = new RegExp(String.raw`^( *)${prose}(?:\n\1${prose})*`, "gm")

const oneLineDocstring = /^( *)\/\*\* ((?:(?!\*\/).)*) \*\/$/gm

/**
 * Wraps the comments that oxfmt leaves too long: all `//` comments, and one-line docstrings whose text would
 * fit without the delimiters. A paragraph that fits keeps its line breaks.
 */
export const wrapComments = (source: string, printWidth: number): string =>
  source
    .replaceAll(paragraph, (comment, indent: string) =>
      comment.split("\n").every((line) => line.length <= printWidth)
        ? comment
        : fill(comment.replaceAll(/^ *\/\/ /gm, ""), `${indent}// `, printWidth)
    )
    .replaceAll(oneLineDocstring, (comment, indent: string, text: string) =>
      comment.length <= printWidth ? comment : `${indent}/**\n${indent} * ${text}\n${indent} */`
    )

const fill = (text: string, prefix: string, printWidth: number): string => {
  const lines: Array<string> = []
  for (const word of text.trim().split(/\s+/)) {
    const last = lines.at(-1)
    if (last !== undefined && last.length + 1 + word.length <= printWidth)
      lines[lines.length - 1] += ` ${word}`
    else lines.push(prefix + word)
  }
  return lines.join("\n")
}
