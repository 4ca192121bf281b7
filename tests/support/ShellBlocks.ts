/** The shell blocks of the documentation. */
import { readFileSync } from "node:fs"
import { resolve } from "node:path"
import { root } from "./Command.ts"

export interface Block {
  readonly code: string
  /** Whether `<!-- not run: REASON -->` is on the line before it. */
  readonly isMarked: boolean
}

const block = /^( *<!-- not run: \S.* -->\n)?( *)```(?:sh|bash|zsh|shell|console)\b.*\n([^]*?)^ *```/gm

export const blocksOf = (page: string): ReadonlyArray<Block> =>
  Array.from(readFileSync(resolve(root, page), "utf8").matchAll(block), ([, marker, indent, code]) => ({
    code: code!.replaceAll(new RegExp(`^${indent}`, "gm"), ""),
    isMarked: marker !== undefined
  }))

/** A line that ends with a backslash and the next one count as one. */
export const linesOf = (code: string): ReadonlyArray<string> => code.split(/(?<!\\)\n/)
