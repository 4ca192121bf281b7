import { expect, it } from "vitest"
import { formatMarkdown } from "../format/formatMarkdown.ts"
import { wrapComments } from "../format/wrapComments.ts"

it("a paragraph of line comments with a long line is refilled, up to a directive", () => {
  expect(wrapComments("  // one two three four\n  // five\n  // @directive is long\n", 18)).toBe(
    "  // one two three\n  // four five\n  // @directive is long\n"
  )
})

it("comments that fit, and code, keep their lines", () => {
  const source = '// one\n// two\n/** Fits. */\nconst url = "http://a b c d e f"\n/** a */ code /** b */\n'
  expect(wrapComments(source, 12)).toBe(source)
})

it("a one-line docstring that is too long gets lines of its own for its delimiters", () => {
  expect(wrapComments("/** Too long. */", 12)).toBe("/**\n * Too long.\n */")
})

it("prose is wrapped, but tables are not padded and code blocks stay as they are", async () => {
  const table = "| | b |\n| --- | ---: |\n| a long cell | `x \\| y` |\n"
  const rest = `${table}\n<!-- fragment -->\n\`\`\`ts\nconst a  =  1\n|  a  |\n\`\`\`\n`
  expect(await formatMarkdown("a.md", `one two three\nfour\n\n${rest}`, 10)).toBe(
    `one two\nthree four\n\n${rest}`
  )
})
