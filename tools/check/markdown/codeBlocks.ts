/**
 * Separates the fenced code blocks of a Markdown text from its prose. The checks, the builds and the tests of
 * the docs all use this file, so that they agree on where a block begins and ends.
 */

export interface CodeBlock {
  /** The first word after the opening fence, such as "ts". It is empty if there is none. */
  readonly language: string
  /** The lines between the fences, each with its line break, and without the indentation of the block. */
  readonly code: string
  /** The text of an HTML comment on the line before the block, such as "fragment" for `<!-- fragment -->`. */
  readonly marker: string | undefined
}

/**
 * A block, from its opening fence to the next line that has only a fence of the same length. A block in a
 * list is indented.
 */
const fenced = /^(?<indent> *)(?<fence>`{3,})(?<language>[^\s`]*)[^\n`]*\n(?<code>[^]*?)^ *\k<fence>$/gm

const markedBlock = new RegExp(`(?:^ *<!-- (?<marker>.*) -->\\n+)?${fenced.source}`, "gm")

/** Returns the blocks of `markdown` in order. If any `languages` are given, it returns only their blocks. */
export const codeBlocks = (markdown: string, ...languages: ReadonlyArray<string>): ReadonlyArray<CodeBlock> =>
  Array.from(markdown.matchAll(markedBlock), ({ groups }) => {
    const { code = "", indent, language = "", marker } = groups!
    return { language, code: code.replaceAll(new RegExp(`^${indent}`, "gm"), ""), marker }
  }).filter(({ language }) => languages.length === 0 || languages.includes(language))

export const withoutCodeBlocks = (markdown: string): string => markdown.replaceAll(fenced, "")

/** Rewrites each stretch of prose between the code blocks, and leaves the blocks as they are. */
export const rewriteProse = (markdown: string, rewrite: (prose: string) => string): string => {
  let result = ""
  let proseStart = 0
  for (const { 0: block, index } of markdown.matchAll(fenced)) {
    result += rewrite(markdown.slice(proseStart, index)) + block
    proseStart = index + block.length
  }
  return result + rewrite(markdown.slice(proseStart))
}
