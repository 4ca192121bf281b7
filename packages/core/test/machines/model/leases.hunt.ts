/** Many runs with leases: `TEST_SCALE=5 pnpm hunt leases`. They begin after those of `leases.test.ts`. */
import { describe, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as LeaseRuns from "../../support/leases/LeaseRuns.ts"

const seeds = scaled(2_000)

/** So that no test reaches the time limit, also on a busy machine. */
const atOnce = 250

describe("leases of a state machine last 9/10 of their duration and end when they are not renewed", () => {
  for (let first = 21; first <= 20 + seeds; first += atOnce) {
    const last = Math.min(first + atOnce - 1, 20 + seeds)
    it(`with seeds ${first} to ${last}`, () => void LeaseRuns.run({ first, last }))
  }
})
