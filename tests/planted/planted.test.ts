/**
 * Checks that each planted bug (see README.md) can still be planted, which requires that its `find` text
 * occurs exactly once in its source file. If you have changed such a line of the sources, update the bug.
 *
 * Whether the bugs are detected is tested by `planted.hunt.ts`, which takes much longer.
 */
import { describe, expect, it } from "vitest"
import * as Bug from "./Bug.ts"
import { bugs } from "./bugs.ts"

describe("planting a bug", () => {
  // The first two tests only need a bug that names an existing source file, with several imports.
  const anyBug = bugs[0]!

  it("throws if the text to replace is not in the source", () => {
    expect(() => Bug.plant({ ...anyBug, find: "this text does not exist" })).toThrow("occurs 0 times in")
  })

  it("throws if the text to replace occurs more than once", () => {
    expect(() => Bug.plant({ ...anyBug, find: "import" })).toThrow(/occurs \d+ times in .*, not once/)
  })

  it("succeeds for every listed bug", () => {
    for (const listed of bugs) expect(Bug.plant(listed)).toContain(listed.replace)
  })
})
