/**
 * Reads the two sides that a guide's test compares: the _regions_ of the test, which are the code between `//
 * guide: NAME` and `// guide: end`, and the blocks of the guide that show them.
 */
import { readFileSync } from "node:fs"
import { codeBlocks } from "../../tools/check/markdown/codeBlocks.ts"

/** Returns the code of each region of the test file at the absolute path `file`. */
export const readRegions = (file: string): Array<string> =>
  Array.from(
    readFileSync(file, "utf8").matchAll(/^\/\/ guide: (?!end).*\n([^]*?)\/\/ guide: end/gm),
    ([, code = ""]) => code
  )

/**
 * Returns the code of each unmarked TypeScript block of `page`, a path from the root of the repository. A
 * block with a marker is a fragment, or comes from another file (see `code-blocks.test.ts`).
 */
export const readUnmarkedBlocks = (page: string): Array<string> =>
  codeBlocks(readFileSync(new URL(`../../${page}`, import.meta.url), "utf8"), "ts")
    .filter(({ marker }) => marker === undefined)
    .map(({ code }) => code)
