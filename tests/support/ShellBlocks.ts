/** Reads the shell blocks of the docs, for the tests that check or run them. `Shell.ts` runs a block. */
import { readFileSync } from "node:fs"
import { resolve } from "node:path"
import { shellBlocks } from "../../tools/check/markdown/shellBlocks.ts"
import { root } from "./Command.ts"

/**
 * All shell blocks of a Markdown file, including those that are marked with `<!-- not run: REASON -->`.
 * `page` is its path from the root of the repository.
 */
export const blocksOf = (page: string) => shellBlocks(readFileSync(resolve(root, page), "utf8"))

/** Splits a block into lines. As in the shell, a line that ends with a backslash continues on the next. */
export const linesOf = (code: string): ReadonlyArray<string> => code.split(/(?<!\\)\n/)
