/** When a lease in the state of a state machine ends, by the times of the entries. */
import { describe, expect, it } from "vitest"
import { hasLeaseEnded } from "../../../src/internal/machines/model/ApplyMeta.ts"

const lease = { renewedMillis: 5_000, ttlMillis: 10_000 }

/**
 * Whether it has ended so long after the start of a term, before which the group had a leader for
 * `uptimeMillis`.
 */
const endedAfter = (uptimeMillis: number) => (millis: number) => {
  const termStartMillis = 3_600_000
  return hasLeaseEnded(lease, {
    termStartMillis,
    timestampMillis: termStartMillis + millis,
    uptimeMillis: uptimeMillis + millis
  })
}

describe("a lease of a state machine", () => {
  it("ends at the first command that is its duration after the last renewal", () => {
    expect([5_000, 14_999, 15_000, 19_000].map(endedAfter(0))).toEqual([false, false, true, true])
  })

  it("keeps the time of earlier terms, however far ahead the new leader's clock is", () => {
    expect([0, 5_999, 6_000].map(endedAfter(9_000))).toEqual([false, false, true])
  })

  it("does not end in the first two seconds of a term", () => {
    expect([0, 1_999, 2_000].map(endedAfter(14_900))).toEqual([false, false, true])
  })
})
