/**
 * The text of each planted bug is still in the source. `pnpm hunt` tests whether the simulator detects the
 * bugs.
 */
import { describe, expect, it } from "vitest"
import * as Bug from "./Bug.ts"
import { bugs } from "./bugs.ts"

describe("a planted bug", () => {
  const [bug] = bugs

  it("fails if its text is not in the source", () => {
    expect(() => Bug.plant({ ...bug!, find: "this text does not exist" })).toThrow("occurs 0 times in")
  })

  it("fails if its text occurs twice", () => {
    expect(() => Bug.plant({ ...bug!, find: "import" })).toThrow(/occurs \d+ times in .*, not once/)
  })

  it("of the list has its text in the source exactly once", () => {
    for (const listed of bugs) expect(Bug.plant(listed)).toContain(listed.replace)
  })
})
