/**
 * Runs Effect's cluster on a simulated Raft cluster, while both suffer crashes, pauses and network faults. A
 * _runner_ is a process of Effect's cluster, and a _singleton_ is a task that must run on only one of them.
 *
 * `support/ClusterRuns.ts` has the workload and checks the properties. It throws an error that names the seed
 * if one of them is violated. This file chooses the seeds, and checks that the runs have done enough.
 */
import { assert, describe, it } from "vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as ClusterRuns from "./support/ClusterRuns.ts"

/** `TEST_SCALE` can raise the number of seeds, but not lower it. */
const seeds = scaled(4, 4)

describe("under simulated faults", () => {
  it(`a singleton never runs twice at once, duplicate requests get the same reply, and accepted workflows end (seeds 1 to ${seeds})`, () => {
    const seen = ClusterRuns.run({ first: 1, last: seeds })

    // The properties would also hold if nothing had happened. So the work must have been done more than once
    // per seed, on average.
    assert.isAbove(seen.started, seeds, "runners that were started")
    assert.isAbove(seen.answered, seeds, "requests that were answered")
    assert.isAbove(seen.repeated, seeds, "duplicate requests that were answered")
    assert.isAbove(seen.ended, seeds, "workflows that ended")
    // Each kind of fault must have occurred in some run.
    assert.isAbove(seen.crashed, 0, "runners that crashed")
    assert.isAbove(seen.suspended, 0, "runners that were paused")
    assert.isAbove(seen.refused, 0, "workflows that were refused because the storage was full")
  })
})
