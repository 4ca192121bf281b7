/** Locks and leases under simulated faults. */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../tools/vitest/Scale.ts"
import * as LockRuns from "./support/LockRuns.ts"

const seeds = scaled(4)

describe("under faults", () => {
  it(`a lock has one holder at a time, and all leases end at last, with seeds 1 to ${seeds}`, () => {
    const seen = LockRuns.run({ first: 1, last: seeds })
    // Otherwise the runs would show nothing.
    for (const count of [seen.held, seen.crashed, seen.written]) assert.isAbove(count, seeds)
    for (const count of [seen.suspended, seen.refused]) assert.isAbove(count, seeds / 4)
  })
})
