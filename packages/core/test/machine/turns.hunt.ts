/** Many runs with a task of the leader: `SEEDS=10000 pnpm hunt turns`. They begin after those of `turns.test.ts`. */
import { describe, it } from "vitest"
import * as TurnRuns from "./TurnRuns.ts"

const seeds = Number(process.env["SEEDS"] ?? 500)

/** So that no test reaches the time limit, also on a busy machine. */
const atOnce = 100

describe("a task of the leader and the followers of its changes keep their promises under faults", () => {
  for (let first = 7; first <= 6 + seeds; first += atOnce) {
    const last = Math.min(first + atOnce - 1, 6 + seeds)
    it(`with seeds ${first} to ${last}`, () => void TurnRuns.run({ first, last }))
  }
})
