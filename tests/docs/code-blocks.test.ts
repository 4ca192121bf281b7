/**
 * Each block of TypeScript in the documentation is code that a test runs, or is marked as a fragment. A block
 * is one of:
 *
 * - `<!-- example: FILE -->`: that whole file
 * - `<!-- lines of FILE -->`: an excerpt of it
 * - a region of a test, between `// guide: NAME` and `// guide: end`
 * - `<!-- fragment -->`: not checked
 */
import { globSync, readFileSync } from "node:fs"
import { posix, resolve, sep } from "node:path"
import { assert, it } from "@effect/vitest"

const root = resolve(import.meta.dirname, "../..")
const textOf = (file: string) => readFileSync(resolve(root, file), "utf8")
const find = (...patterns: ReadonlyArray<string>) =>
  globSync(patterns, { cwd: root })
    .map((file) => file.replaceAll(sep, "/"))
    .toSorted()
const withoutIndent = (text: string) => text.replaceAll(/^ +/gm, "")

const regions = find("tests/docs/guide*.test.ts").flatMap((test) =>
  Array.from(textOf(test).matchAll(/^\/\/ guide: (?!end).*\n([^]*?)\/\/ guide: end/gm), ([, code]) => code)
)

const tests = find("tests/*/*.test.ts")
  .filter((test) => !test.endsWith("code-blocks.test.ts"))
  .map(textOf)

/** Tests often build the path of an example from parts, so it is enough that one test has all of them. */
const isNamedByTest = (example: string) => {
  const parts = example.replaceAll(/^(examples|docs\/snippets)\/|\.ts$/g, "").split("/")
  return tests.some((test) => parts.every((part) => new RegExp(`["\`/ ]${part}(["\`/]|\\.ts)`).test(test)))
}

/** The examples that are tests or are named by one, and all that these import. */
const running = new Set(
  find("{examples,docs/snippets}/**/*.ts").filter((file) => file.endsWith(".test.ts") || isNamedByTest(file))
)
for (const file of running)
  for (const [, imported] of textOf(file).matchAll(/ from "(\.[^"]*\.ts)"/g))
    running.add(posix.join(posix.dirname(file), imported!))

// packed.e2e.test.ts opens the shop in a browser.
running.add("examples/shop/page/Page.tsx")
// web-pages.browser.test.ts opens these.
for (const file of ["web/Page.tsx", "web/atoms.ts", "chat/Channel.tsx", "chat/Search.tsx", "chat/atoms.ts"])
  running.add(`docs/snippets/${file}`)

const isRun = (file: string) =>
  running.has(file) || /^(packages\/[^/]+|apps\/demo)\/src\/|\.test\.ts$/.test(file)

const block =
  /^(?: *<!-- (fragment|example:|lines of) ?(\S*) -->\n+)? *```(?:[tj]sx?|(?:type|java)script)\b.*\n([^]*?)^ *```/gm

it.each(find("*.md", "docs/**/*.md", "{apps,packages}/*/README.md", "tools/docs/*.md"))(
  "the code in %s runs, or is a fragment",
  (page) => {
    for (const [, marker, file = "", code = ""] of textOf(page).matchAll(block)) {
      if (marker === "fragment") continue
      if (marker === undefined) {
        assert.isTrue(
          regions.includes(code),
          `tie this block to a file, or mark it with <!-- fragment -->:\n${code}`
        )
        continue
      }
      assert.isTrue(isRun(file), `no test runs ${file}`)
      if (marker === "example:") assert.strictEqual(code, textOf(file))
      else assert.include(withoutIndent(textOf(file)), withoutIndent(code))
    }
  }
)
