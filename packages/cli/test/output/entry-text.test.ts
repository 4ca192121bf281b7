import { expect, it } from "vitest"
import * as EntryText from "../../src/output/EntryText.ts"

it.each([10, 27, 127, 133, 155])(
  "text with the control character %i is printed as a JSON string in which it is escaped",
  (code) => {
    const character = String.fromCharCode(code)
    const printed = EntryText.ofText(`a${character}ü`)
    expect(printed).not.toContain(character)
    expect(JSON.parse(printed)).toBe(`a${character}ü`)
  }
)
