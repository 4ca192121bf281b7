/** Many runs with wrong clocks: `TEST_SCALE=10 pnpm hunt wrong-clocks` has 2,000. */
import { describe, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as WrongClockRuns from "../../support/WrongClockRuns.ts"

const seeds = scaled(200)

/** So that no test reaches the time limit, also on a busy machine. */
const atOnce = 50

describe("a cluster with wrong clocks stays safe and elects a leader", () => {
  for (let first = 1; first <= seeds; first += atOnce) {
    const last = Math.min(first + atOnce - 1, seeds)
    it(`with seeds ${first} to ${last}`, () => WrongClockRuns.run({ first, last }))
  }
})
