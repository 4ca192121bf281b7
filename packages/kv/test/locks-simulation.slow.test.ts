/**
 * Runs the simulation of `support/LockRuns.ts`, in which processes compete for one lock while the cluster
 * suffers random faults, and the processes themselves crash or are suspended.
 *
 * `LockRuns.run` throws if two running processes hold the lock at once, if a former holder's write succeeds
 * after a later holder's, or if a lease outlives the run. The assertions here only check that the runs
 * contained enough of each situation to show something.
 */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as LockRuns from "./support/LockRuns.ts"

/** With fewer than four seeds, no run has a refused write. */
const seeds = scaled(4, 4)

describe("under faults", () => {
  it(`a lock has one holder at a time, and all leases end eventually, with seeds 1 to ${seeds}`, () => {
    const seen = LockRuns.run({ first: 1, last: seeds })
    // These must happen more than once per run, on average.
    assert.isAbove(seen.held, seeds, "times that the lock was acquired")
    assert.isAbove(seen.crashed, seeds, "processes that crashed after asking for the lock")
    assert.isAbove(seen.written, seeds, "writes under the lock that succeeded")
    // These are rarer, and must happen more than once in four runs.
    assert.isAbove(seen.suspended, seeds / 4, "holders that were suspended")
    assert.isAbove(seen.refused, seeds / 4, "writes that were refused because the lock was lost")
  })
})
