/**
 * The learn page and docs/tutorials/from-go-to-effect.md point into the source of the node. These tests fail
 * when it has moved.
 */
import { assert, describe, it } from "@effect/vitest"
import * as fs from "node:fs"
import * as path from "node:path"
import { declarationOf, linesBetween } from "../patterns/excerpt.ts"
import { codeOf, labelOf, places } from "../patterns/places.ts"
import { rulesIn, sourceOf } from "../rules.ts"

const root = path.resolve(import.meta.dirname, "../../..")
const read = (file: string): string => fs.readFileSync(path.join(root, file), "utf8")
const guide = read("docs/tutorials/from-go-to-effect.md")

const examples = fs.readdirSync(path.join(root, "examples/go-patterns"))

describe.for(examples.filter((file) => /^\d.*\.ts$/.test(file)))("pattern %s", (example) => {
  const own = places.filter(({ pattern }) => example === `${pattern}.ts`)

  it("has a place in the node", () => assert.isNotEmpty(own))

  it.for(own)("$name in $file uses $uses, and the guide links it beside the example", (place) => {
    assert.include(codeOf(place), place.uses)
    const rows = guide.split("\n").filter((line) => line.startsWith("|") && line.includes(example))
    assert.include(rows.join("\n"), `[\`${labelOf(place)}\`](../../${place.file})`)
  })
})

describe("the guide", () => {
  const links = Array.from(guide.matchAll(/\[`(\w+)\.(\w+)`\]\([./]+(packages\/[^)]+)\)/g))

  it("links to the source", () => assert.isNotEmpty(links))

  it.for(links.map(([, module, name, file]) => ({ module: module!, name: name!, file: file! })))(
    "links $module . $name to the file that declares it",
    ({ file, module, name }) => {
      assert.strictEqual(path.basename(file, ".ts"), module)
      assert.include(declarationOf(read(file), name), name)
    }
  )

  it("quotes only code that the learn page takes from the source", () => {
    const quotes = Array.from(guide.matchAll(/^```ts\n([^]*?)\n```$/gm), ([, code]) => code)
    assert.isNotEmpty(quotes)
    assert.includeMembers(places.map(codeOf), quotes)
  })
})

describe("the rules of the stories", () => {
  const stories = fs.readdirSync(path.join(root, "apps/learn/stories"))

  it.for([...rulesIn(stories.map((file) => read(`apps/learn/stories/${file}`)).join("\n"))])(
    "%s is in the source",
    (rule) => {
      assert.include(sourceOf(rule).code, rule.split(".")[1]!)
    }
  )

  it("come with their docstrings, and are refused when they have moved", () => {
    assert.match(sourceOf("Quorum.majority").code, /^\/\*\* .* \*\/\nexport const majority/)
    for (const rule of ["Quorum.gone", "Gone.majority"])
      assert.throws(() => sourceOf(rule), `${rule} has moved`)
  })
})

describe("an excerpt", () => {
  const source = [
    "export const make = (",
    "  size: number",
    ") => {",
    "  const run = () => {",
    "    take()",
    "",
    "    turn()",
    "  }",
    "  return run",
    "}",
    "",
    "/** Another. */",
    "const runner = 1",
    "class A {",
    "  close(): void {",
    "  }",
    "}",
    "class B {",
    "  close(): void {",
    "  }",
    "}"
  ].join("\n")

  it("is a whole declaration, also a nested one or one with a long signature", () => {
    assert.strictEqual(declarationOf(source, "run"), "const run = () => {\n  take()\n\n  turn()\n}")
    assert.strictEqual(declarationOf(source, "make"), source.split("\n").slice(0, 10).join("\n"))
    assert.strictEqual(linesBetween(source, ["take", "turn"]), "take()\n\nturn()")
  })

  it("is refused if the name or a line is missing, or the name is ambiguous", () => {
    assert.throws(() => declarationOf(source, "turn"), '"turn" is not declared')
    assert.throws(() => declarationOf(source, "close"), '"close" is declared more than once')
    assert.throws(() => linesBetween(source, ["turn", "take"]), 'no line contains "take"')
  })
})
