/**
 * The learn page and the tutorial docs/tutorials/from-go-to-effect.md quote and link to functions of the
 * node. These tests read the real sources, and fail when such a function was moved, renamed or changed. Then
 * update `patterns/places.ts`, the tutorial or the story.
 *
 * - A _pattern_ is an example in `examples/go-patterns`: a concurrency idiom of Go, and its counterpart in
 *   Effect.
 * - A _place_ is a function of the node that uses a pattern.
 * - A _rule_ is a function of the node that a story of the learn page names, in a line such as `@
 *   Quorum.isWon`.
 *
 * The last group tests the helpers that cut these functions out of their files.
 */
import { assert, describe, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { declarationOf, linesBetween } from "../patterns/excerpt.ts"
import { codeOf, labelOf, places } from "../patterns/places.ts"
import { rulesIn, sourceOf } from "../rules.ts"
import { codeBlocks } from "../../check/markdown/codeBlocks.ts"

const root = path.resolve(import.meta.dirname, "../../..")
const read = (file: string): string => fs.readFileSync(path.join(root, file), "utf8")
const tutorial = read("docs/tutorials/from-go-to-effect.md")

/** The file of a pattern starts with its number, unlike helpers such as `runAlone.ts`. */
const patternFiles = fs
  .readdirSync(path.join(root, "examples/go-patterns"))
  .filter((file) => /^\d.*\.ts$/.test(file))

describe.for(patternFiles)("pattern %s", (patternFile) => {
  const placesOfPattern = places.filter(({ pattern }) => patternFile === `${pattern}.ts`)

  it("has at least one place in the node", () => assert.isNotEmpty(placesOfPattern))

  it.for(placesOfPattern)("$name in $file still contains $uses", (place) => {
    assert.include(codeOf(place), place.uses)
  })

  it.for(placesOfPattern)(
    "the tutorial's table links to $name in $file, in a row of this pattern",
    (place) => {
      const rows = tutorial.split("\n").filter((line) => line.startsWith("|") && line.includes(patternFile))
      assert.include(rows.join("\n"), `[\`${labelOf(place)}\`](../../${place.file})`)
    }
  )
})

describe("the tutorial", () => {
  // Matches a link such as [`Actor.run`](../../packages/core/src/internal/raft/node/Actor.ts).
  const linkToFunction = /\[`(\w+)\.(\w+)`\]\([./]+(packages\/[^)]+)\)/g
  const links = Array.from(tutorial.matchAll(linkToFunction), ([, module, name, file]) => ({
    module: module!,
    name: name!,
    file: file!
  }))

  // Without this test, a change to the format of the links would silently skip the next one.
  it("has links to functions of the node", () => assert.isNotEmpty(links))

  it.for(links)("links $name of $module to the file that declares it", ({ file, module, name }) => {
    assert.strictEqual(path.basename(file, ".ts"), module)
    assert.include(declarationOf(read(file), name), name)
  })

  it("has the current code of a place in each of its TypeScript blocks", () => {
    const blocks = codeBlocks(tutorial, "ts").map(({ code }) => code.trimEnd())
    assert.isNotEmpty(blocks)
    assert.includeMembers(places.map(codeOf), blocks)
  })
})

describe("the rules that the stories name", () => {
  const storyFiles = fs.readdirSync(path.join(root, "apps/learn/stories"))
  const allStories = storyFiles.map((file) => read(`apps/learn/stories/${file}`)).join("\n")

  it.for([...rulesIn(allStories)])("%s is declared in the node's source", (rule) => {
    const [, functionName] = rule.split(".")
    assert.include(sourceOf(rule).code, functionName!)
  })

  it("the code of a rule begins with its docstring", () => {
    assert.match(sourceOf("Quorum.majority").code, /^\/\*\* .* \*\/\nexport const majority/)
  })

  it("looking up a rule throws if its function or its module does not exist", () => {
    for (const rule of ["Quorum.gone", "Gone.majority"])
      assert.throws(() => sourceOf(rule), `${rule} has moved`)
  })
})

describe("cutting an excerpt out of a source file", () => {
  // A function whose signature spans several lines, with a nested function that has a blank line.
  const makeLines = [
    "export const make = (",
    "  size: number",
    ") => {",
    "  const run = () => {",
    "    take()",
    "",
    "    turn()",
    "  }",
    "  return run",
    "}"
  ]
  const source = [
    ...makeLines,
    "",
    "/** Another. */",
    // A search for `run` must not find this.
    "const runner = 1",
    // `close` is declared twice, with the same indentation.
    "class A {",
    "  close(): void {",
    "  }",
    "}",
    "class B {",
    "  close(): void {",
    "  }",
    "}"
  ].join("\n")

  it("`declarationOf` returns a whole nested function, without the indentation around it", () => {
    assert.strictEqual(declarationOf(source, "run"), "const run = () => {\n  take()\n\n  turn()\n}")
  })

  it("`declarationOf` returns a whole function whose signature spans several lines", () => {
    assert.strictEqual(declarationOf(source, "make"), makeLines.join("\n"))
  })

  it("`declarationOf` throws if the name is only called, or is declared twice", () => {
    assert.throws(() => declarationOf(source, "turn"), '"turn" is not declared')
    assert.throws(() => declarationOf(source, "close"), '"close" is declared more than once')
  })

  it("`linesBetween` returns the two lines that it finds, and those between them", () => {
    assert.strictEqual(linesBetween(source, ["take", "turn"]), "take()\n\nturn()")
  })

  it("`linesBetween` throws if the text of the last line occurs only before the first line", () => {
    assert.throws(() => linesBetween(source, ["turn", "take"]), 'no line contains "take"')
  })
})
