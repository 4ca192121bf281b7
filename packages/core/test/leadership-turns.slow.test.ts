/** The leader's task, fencing tokens and live queries under simulated faults. */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as TurnRuns from "./support/TurnRuns.ts"

const seeds = scaled(8, 8)

describe("a task of the leader and the subscribers to a live query", () => {
  it(`keep their promises under faults, with seeds 1 to ${seeds}`, () => {
    const seen = TurnRuns.run({ first: 1, last: seeds })
    // Otherwise the runs would show nothing.
    assert.isAbove(seen.turns, 10 * seeds)
    assert.isAbove(seen.leaders, seeds)
    assert.isAbove(seen.refusedTokens, 0)
    assert.isAbove(seen.answers, 10 * seeds)
  })
})
