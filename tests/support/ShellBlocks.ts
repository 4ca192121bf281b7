/** The shell blocks of the documentation. */
import { readFileSync } from "node:fs"
import { resolve } from "node:path"
import { shellBlocks } from "../../tools/check/markdown/shellBlocks.ts"
import { root } from "./Command.ts"

export const blocksOf = (page: string) => shellBlocks(readFileSync(resolve(root, page), "utf8"))

/** A line that ends with a backslash and the next one count as one. */
export const linesOf = (code: string): ReadonlyArray<string> => code.split(/(?<!\\)\n/)
