/** Many runs with runners of Effect's cluster: `TEST_SCALE=100 pnpm hunt cluster`. They begin after those of `simulation.slow.test.ts`. */
import { describe, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as ClusterRuns from "./support/ClusterRuns.ts"

const seeds = scaled(100)

/** So that no test reaches the time limit, also on a busy machine. */
const atOnce = 10

describe("a singleton runs on one runner at a time, a question has one answer, and an accepted workflow ends", () => {
  for (let first = 3; first <= 2 + seeds; first += atOnce) {
    const last = Math.min(first + atOnce - 1, 2 + seeds)
    it(`with seeds ${first} to ${last}`, () => void ClusterRuns.run({ first, last }))
  }
})
