/**
 * Runs the simulations of `support/FencingRuns.ts`, in which a cluster suffers random faults. They check two
 * properties, and throw if one does not hold:
 *
 * - The leader runs a task that sends commands, called _turns_, with its fencing token. A turn is applied
 *   only in the term of its token.
 * - Every node has a subscriber to a live query of a counter. The answers of one subscription only increase.
 */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as FencingRuns from "./support/FencingRuns.ts"

/** At least 8 seeds, and more with a larger `TEST_SCALE`. */
const seeds = scaled(8, 8)

describe("under simulated faults", () => {
  it(`no command with a stale token is applied, and no live query goes backwards, with seeds 1 to ${seeds}`, () => {
    const seen = FencingRuns.run({ first: 1, last: seeds })
    // The runs prove something only if they were busy, changed their leader, and had stale tokens to refuse.
    assert.isAbove(seen.turns, 10 * seeds)
    assert.isAbove(seen.taskStarts, seeds)
    assert.isAbove(seen.refusedTokens, 0)
    assert.isAbove(seen.answers, 10 * seeds)
  })
})
