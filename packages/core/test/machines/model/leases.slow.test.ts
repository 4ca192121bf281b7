/** Leases of a state machine end neither early nor never, whatever the nodes' clocks say. */
import { assert, describe, it } from "@effect/vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as LeaseRuns from "../../support/leases/LeaseRuns.ts"

const seeds = scaled(20)

describe("leases of a state machine", () => {
  it(`last 9/10 of their duration and end when they are not renewed, with seeds 1 to ${seeds}`, () => {
    const ended = LeaseRuns.run({ first: 1, last: seeds })
    // Otherwise the runs would show nothing. The earliest ones are close to the bound.
    assert.isAbove(ended.length, 3 * seeds)
  })
})
