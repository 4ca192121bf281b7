/** Tests the parser of fenced code blocks, which all our checks of Markdown share. */
import { assert, describe, it } from "@effect/vitest"
import { codeBlocks, rewriteProse, withoutCodeBlocks } from "../markdown/codeBlocks.ts"

const textOf = (...lines: ReadonlyArray<string>) => `${lines.join("\n")}\n`

describe("codeBlocks", () => {
  it("returns each block's language, code and marker, and removes the indentation of a block in a list", () => {
    const page = textOf(
      "- Item",
      "  <!-- fragment -->",
      "  ```ts title",
      "  f(",
      "    1)",
      "  ```",
      "```",
      "```"
    )
    assert.deepEqual(codeBlocks(page), [
      { language: "ts", code: "f(\n  1)\n", marker: "fragment" },
      { language: "", code: "", marker: undefined }
    ])
  })

  it("returns only the blocks of the given languages", () => {
    const page = textOf("```ts", "a", "```", "```tsx", "b", "```", "```sh", "c", "```")
    assert.deepEqual(
      codeBlocks(page, "ts", "sh").map(({ code }) => code),
      ["a\n", "c\n"]
    )
  })

  it("takes a shorter fence inside a block for code", () => {
    const inner = textOf("```sh", "ls", "```")
    assert.deepEqual(codeBlocks(`\`\`\`\`md\n${inner}\`\`\`\`\n`), [
      { language: "md", code: inner, marker: undefined }
    ])
  })
})

describe("the prose around a block", () => {
  const page = textOf("a", "```sh", "b", "```", "c")

  it("is all that withoutCodeBlocks keeps", () => {
    assert.strictEqual(withoutCodeBlocks(page), textOf("a", "", "c"))
  })

  it("is all that rewriteProse changes", () => {
    assert.strictEqual(
      rewriteProse(page, (prose) => prose.toUpperCase()),
      textOf("A", "```sh", "b", "```", "C")
    )
  })
})
