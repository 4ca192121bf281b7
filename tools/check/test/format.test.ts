/**
 * Tests what `pnpm format` adds to the formatter oxfmt: the wrapping of comments, and our style of Markdown.
 * The line widths are tiny, so that a few words are enough to overflow a line.
 */
import { describe, expect, it } from "vitest"
import { formatMarkdown } from "../format/formatMarkdown.ts"
import { wrapComments } from "../format/wrapComments.ts"

/** The text of a file with these lines. */
const textOf = (...lines: ReadonlyArray<string>) => `${lines.join("\n")}\n`

describe("wrapComments", () => {
  it("rewraps a paragraph of line comments that has a long line, but not the directive after it", () => {
    const width = "  // one two three".length
    const source = textOf("  // one two three four", "  // five", "  // @directive is long")
    expect(wrapComments(source, width)).toBe(
      textOf("  // one two three", "  // four five", "  // @directive is long")
    )
  })

  it("changes neither comments that fit nor long lines of code", () => {
    const width = "/** Fits. */".length
    const source = textOf(
      // These two would fit on one line, but are not joined.
      "// one",
      "// two",
      "/** Fits. */",
      // These two are too long, and could be mistaken for a line comment and for a single docstring.
      'const url = "http://a b c d e f"',
      "/** a */ code /** b */"
    )
    expect(wrapComments(source, width)).toBe(source)
  })

  it("moves the delimiters of a one-line docstring that is too long to lines of their own", () => {
    const width = " * Too long.".length
    expect(wrapComments("/** Too long. */", width)).toBe("/**\n * Too long.\n */")
  })
})

describe("formatMarkdown", () => {
  it("wraps prose, but does not pad tables or change code blocks", async () => {
    const width = "three four".length
    const table = textOf("| | b |", "| --- | ---: |", "| a long cell | `x \\| y` |")
    // The marker must stay directly above the block, and the code must keep its double spaces, even in the
    // line that looks like a table row.
    const codeBlock = textOf("<!-- fragment -->", "```ts", "const a  =  1", "|  a  |", "```")
    const pageWith = (prose: string) => [prose, table, codeBlock].join("\n")

    const formatted = await formatMarkdown("a.md", pageWith(textOf("one two three", "four")), width)

    expect(formatted).toBe(pageWith(textOf("one two", "three four")))
  })
})
