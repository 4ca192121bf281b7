/**
 * Keeps the code in the documentation from going stale. Each block of TypeScript or JavaScript must be a copy
 * of code that a test runs, or be marked as a fragment. The line above a block says which it is:
 *
 * - `<!-- example: FILE -->`: the block is that whole file.
 * - `<!-- lines of FILE -->`: the block is an excerpt of that file, apart from its indentation.
 * - `<!-- fragment -->`: the block is not checked.
 * - No marker: the block is a _region_, which is the text between `// guide: NAME` and `// guide: end` in a
 *   test.
 *
 * This file runs no example. It infers from the sources of the other tests which files they run.
 */
import { globSync, readFileSync } from "node:fs"
import { posix, resolve, sep } from "node:path"
import { assert, it } from "@effect/vitest"
import { codeBlocks } from "../../tools/check/markdown/codeBlocks.ts"
import * as Guide from "./Guide.ts"

const root = resolve(import.meta.dirname, "../..")
const textOf = (file: string) => readFileSync(resolve(root, file), "utf8")
/** Returns the matching files, as paths from the root of the repository with forward slashes. */
const findFiles = (...patterns: ReadonlyArray<string>) =>
  globSync(patterns, { cwd: root })
    .map((file) => file.replaceAll(sep, "/"))
    .toSorted()
const withoutIndent = (text: string) => text.replaceAll(/^ +/gm, "")

/** The code of all regions. */
const regions = findFiles("tests/docs/guide*.test.ts").flatMap((test) =>
  Guide.readRegions(resolve(root, test))
)

/** The sources of the tests. This file is left out, because it names examples without running them. */
const testSources = findFiles("tests/*/*.test.ts")
  .filter((test) => !test.endsWith("code-blocks.test.ts"))
  .map(textOf)

/** Whether `source` has `part` in a position where it could be a segment of a path. */
const hasPathPart = (source: string, part: string) => new RegExp(`["\`/ ]${part}(["\`/]|\\.ts)`).test(source)

/**
 * Whether a test mentions the path of an example. Tests often build such a path from parts, so it is enough
 * that one test has all of the parts.
 */
const isNamedByTest = (example: string) => {
  const parts = example.replaceAll(/^(examples|docs\/snippets)\/|\.ts$/g, "").split("/")
  return testSources.some((source) => parts.every((part) => hasPathPart(source, part)))
}

/** The examples that are tests or are named by one, and all files that these import. */
const testedExamples = new Set(
  findFiles("{examples,docs/snippets}/**/*.ts").filter(
    (file) => file.endsWith(".test.ts") || isNamedByTest(file)
  )
)
// A loop over a Set also visits what is added meanwhile, so this finds indirect imports too.
for (const file of testedExamples)
  for (const [, imported] of textOf(file).matchAll(/ from "(\.[^"]*\.ts)"/g))
    testedExamples.add(posix.join(posix.dirname(file), imported!))

// The search above misses code that runs in a browser. packed.e2e.test.ts opens the shop's page.
testedExamples.add("examples/shop/page/Page.tsx")
// web-pages.browser.test.ts opens these.
for (const file of ["web/Page.tsx", "web/atoms.ts", "chat/Channel.tsx", "chat/Search.tsx", "chat/atoms.ts"])
  testedExamples.add(`docs/snippets/${file}`)

/** Whether a test runs the file. We assume that for the sources of the packages and the demo. */
const isRunByTest = (file: string) =>
  testedExamples.has(file) || /^(packages\/[^/]+|apps\/demo)\/src\//.test(file) || file.endsWith(".test.ts")

const languages = ["ts", "tsx", "js", "jsx", "typescript", "javascript"]

/** Captures the kind of a block's marker, and the file that the marker names. */
const markerPattern = /^(fragment|example:|lines of) ?(\S*)$/

it.each(findFiles("*.md", "docs/**/*.md", "{apps,packages}/*/README.md", "tools/docs/*.md"))(
  "each code block in %s is a copy of tested code, or is marked as a fragment",
  (page) => {
    for (const { code, marker: comment = "" } of codeBlocks(textOf(page), ...languages)) {
      const [, marker, file = ""] = markerPattern.exec(comment) ?? []
      if (marker === "fragment") continue
      if (marker === undefined) {
        assert.isTrue(
          regions.includes(code),
          `tie this block to a file, or mark it with <!-- fragment -->:\n${code}`
        )
        continue
      }
      assert.isTrue(isRunByTest(file), `no test runs ${file}`)
      if (marker === "example:") assert.strictEqual(code, textOf(file))
      else assert.include(withoutIndent(textOf(file)), withoutIndent(code))
    }
  }
)
