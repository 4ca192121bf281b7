/** The shell blocks of a Markdown text, which readers paste at their prompt. */

export interface Block {
  readonly code: string
  /** Whether `<!-- not run: REASON -->` is on the line before it. */
  readonly isMarked: boolean
}

const block = /^( *<!-- not run: \S.* -->\n)?( *)```(?:sh|bash|zsh|shell|console)\b.*\n([^]*?)^ *```/gm

export const shellBlocks = (markdown: string): ReadonlyArray<Block> =>
  Array.from(markdown.matchAll(block), ([, marker, indent, code = ""]) => ({
    code: code.replaceAll(new RegExp(`^${indent}`, "gm"), ""),
    isMarked: marker !== undefined
  }))

/** Where `#`, `?`, `*` and `[` are harmless: here-documents, escapes, quotes, arithmetic and variables. */
const harmless =
  /<<-? *['"]?(\w+)[^]*?^\s*\1$|\\.|'[^']*'|"(?:\\[^]|[^"\\])*"|\$\(\(.*?\)\)|\$\{.*?\}|\$[?*]/gm

/**
 * Describes the lines that work in bash, but not at the prompt of zsh, which is the shell of a Mac. There a
 * comment becomes arguments, and a pattern that matches no file is an error.
 */
export const checkForZsh = (code: string): ReadonlyArray<string> => {
  const masked = code.replaceAll(harmless, (text) => text.replaceAll(/./g, "x")).split("\n")
  return code.split("\n").flatMap((line, index) => {
    const bare = masked[index] ?? ""
    if (/(^|[\s;])#/.test(bare))
      return `zsh has no comments at its prompt; move this one into the text: ${line}`
    return /[?*]|\[[^[\s]/.test(bare) ? `zsh expands ?, * and [; put them in quotes: ${line}` : []
  })
}
