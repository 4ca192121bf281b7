/** Many runs with locks: `TEST_SCALE=20 pnpm hunt locks`. They begin after those of `locks-simulation.test.ts`. */
import { describe, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as LockRuns from "./support/LockRuns.ts"

const seeds = scaled(500)

/** So that no test reaches the time limit, also on a busy machine. */
const atOnce = 50

describe("a lock has one holder at a time, and all leases end at last", () => {
  for (let first = 4; first <= 3 + seeds; first += atOnce) {
    const last = Math.min(first + atOnce - 1, 3 + seeds)
    it(`with seeds ${first} to ${last}`, () => void LockRuns.run({ first, last }))
  }
})
