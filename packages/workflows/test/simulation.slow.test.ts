/** Runners of Effect's cluster under simulated faults. */
import { assert, describe, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as ClusterRuns from "./support/ClusterRuns.ts"

const seeds = scaled(4, 4)

describe("under faults", () => {
  it(`a singleton runs once, a question has one answer, and a workflow ends, with seeds 1 to ${seeds}`, () => {
    const seen = ClusterRuns.run({ first: 1, last: seeds })
    // Otherwise the runs would show nothing.
    for (const count of [seen.started, seen.answered, seen.repeated, seen.ended]) assert.isAbove(count, seeds)
    for (const count of [seen.crashed, seen.suspended, seen.refused]) assert.isAbove(count, 0)
  })
})
