/**
 * Finds the shell blocks of a Markdown text, and checks that readers can paste them at their prompt.
 * `main.ts` checks the blocks, and the tests of the docs run them (see `tests/support/ShellBlocks.ts`).
 */
import { codeBlocks } from "./codeBlocks.ts"

export interface Block {
  /** The lines between the fences, without the indentation of the block. */
  readonly code: string
  /** Whether `<!-- not run: REASON -->` is on the line before the block, so that no test has to run it. */
  readonly isMarked: boolean
}

export const shellBlocks = (markdown: string): ReadonlyArray<Block> =>
  codeBlocks(markdown, "sh", "bash", "zsh", "shell", "console").map(({ code, marker = "" }) => ({
    code,
    isMarked: /^not run: \S/.test(marker)
  }))

/** The parts of a command in which `#`, `?`, `*` and `[` are harmless. */
const harmlessParts = [
  /<<-? *['"]?(\w+)[^]*?^\s*\1$/, // A here-document, up to the line that repeats its delimiter.
  /\\./, // An escaped character.
  /'[^']*'/, // Single quotes.
  /"(?:\\[^]|[^"\\])*"/, // Double quotes, which may contain escapes.
  /\$\(\(.*?\)\)/, // Arithmetic: $((2 * 3))
  /\$\{.*?\}/, // A variable in braces: ${#nodes[@]}
  /\$[?*]/ // The variables $? and $*
]
const harmless = new RegExp(harmlessParts.map((part) => part.source).join("|"), "gm")

/** A `#` at the start of a word. */
const comment = /(^|[\s;])#/

/** A `?`, a `*`, or a `[` that does not start a test such as `[ -f a ]` or `[[ -f a ]]`. */
const globCharacter = /[?*]|\[[^[\s]/

/**
 * Returns a message for each line that works in bash, but not at the prompt of zsh, the default shell of a
 * Mac. There, the words of a comment become arguments, and a pattern that matches no file is an error.
 */
export const checkForZsh = (code: string): ReadonlyArray<string> => {
  // Overwrite the harmless parts with "x". Line breaks stay, so each masked line has the index of its
  // original.
  const maskedLines = code.replaceAll(harmless, (part) => part.replaceAll(/./g, "x")).split("\n")
  return code.split("\n").flatMap((line, index) => {
    const masked = maskedLines[index] ?? ""
    if (comment.test(masked))
      return [`zsh has no comments at its prompt; move this one into the text: ${line}`]
    if (globCharacter.test(masked)) return [`zsh expands ?, * and [; put them in quotes: ${line}`]
    return []
  })
}
