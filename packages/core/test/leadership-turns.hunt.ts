/** Many runs with a task of the leader: `TEST_SCALE=20 pnpm hunt turns`. They begin after those of `turns.slow.test.ts`. */
import { describe, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as TurnRuns from "./support/TurnRuns.ts"

const seeds = scaled(500)

/** So that no test reaches the time limit, also on a busy machine. */
const atOnce = 100

describe("a task of the leader and the followers of its changes keep their promises under faults", () => {
  for (let first = 7; first <= 6 + seeds; first += atOnce) {
    const last = Math.min(first + atOnce - 1, 6 + seeds)
    it(`with seeds ${first} to ${last}`, () => void TurnRuns.run({ first, last }))
  }
})
