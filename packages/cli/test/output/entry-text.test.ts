/**
 * Tests how subcommands such as `get` and `watch` print a key or a value that has a control character.
 * Printed as it is, such a character could break the layout of one entry per line, or be obeyed by the
 * terminal.
 */
import { expect, it } from "vitest"
import * as EntryText from "../../src/output/EntryText.ts"

it.each([
  { name: "line feed", code: 10 },
  { name: "escape", code: 27 },
  // `JSON.stringify` alone would not escape the following ones.
  { name: "delete", code: 127 },
  { name: "next line", code: 133 },
  { name: "control sequence introducer", code: 155 },
  { name: "line separator", code: 0x2028 },
  { name: "right-to-left override", code: 0x202e }
])("text with the control character $name is printed as a JSON string in which it is escaped", ({ code }) => {
  const character = String.fromCharCode(code)
  const text = `a${character}ü`
  const printed = EntryText.ofText(text)
  expect(printed).not.toContain(character)
  expect(JSON.parse(printed)).toBe(text)
})
