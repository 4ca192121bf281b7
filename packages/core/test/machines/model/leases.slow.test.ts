/**
 * Tests that a lease in a state machine does not end early, and does end when its holder stops renewing it,
 * even though the nodes' clocks are wrong.
 *
 * Each seed is one simulated run of a cluster under faults, in which clients acquire, renew and abandon
 * leases. `LeaseWorkload.ts` has the checks, which use the simulation's true time.
 */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as LeaseRuns from "../../support/leases/LeaseRuns.ts"

const seedCount = scaled(20)

describe("leases of a state machine", () => {
  it(`last at least 9/10 of their duration and end when they are not renewed, with seeds 1 to ${seedCount}`, () => {
    // This throws if a lease has ended early or never.
    const endedLeases = LeaseRuns.run({ first: 1, last: seedCount })
    // Runs in which hardly any lease ends would prove nothing, so require more than three for each run on
    // average.
    assert.isAbove(endedLeases.length, 3 * seedCount)
  })
})
