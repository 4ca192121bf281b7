/** `TEST_SCALE=10 pnpm hunt archive`. The seeds begin after those of `simulation.slow.test.ts`. */
import { describe, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as ArchiveRuns from "./support/ArchiveRuns.ts"

/** So that no test reaches the time limit, also on a busy machine. */
const atOnce = 10

describe("everything that list shows can be exported", () => {
  for (let first = 21; first <= 20 + scaled(60); first += atOnce)
    it(`with ${atOnce} seeds from ${first}`, () => void ArchiveRuns.run(first, first + atOnce - 1))
})
