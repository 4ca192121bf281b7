/**
 * Tests `hasLeaseEnded`, with which a state machine decides whether a lease in its state, such as that of a
 * lock, has ended. These leases have nothing to do with a leader's lease reads.
 *
 * They are measured in _uptime_: a clock that advances with the entries' timestamps, except between the last
 * entry of one term and the first of the next.
 */
import { describe, expect, it } from "vitest"
import { hasLeaseEnded } from "../../../src/internal/machines/model/ApplyMeta.ts"

/** A lease that runs out at an uptime of 15 seconds. */
const lease = { renewedMillis: 5_000, ttlMillis: 10_000 }

/** The term's first timestamp is an hour ahead of the uptime, as under a leader whose clock is ahead. */
const termStartMillis = 3_600_000

/** Whether `lease` has ended for a command `millisIntoTerm` after the start of a term. */
const hasEnded = (uptimeAtTermStartMillis: number, millisIntoTerm: number): boolean =>
  hasLeaseEnded(lease, {
    termStartMillis,
    timestampMillis: termStartMillis + millisIntoTerm,
    uptimeMillis: uptimeAtTermStartMillis + millisIntoTerm
  })

describe("a lease in a state machine", () => {
  it("ends when its duration has passed since the last renewal", () => {
    const uptimeAtTermStart = 0
    expect(hasEnded(uptimeAtTermStart, 5_000)).toBe(false)
    expect(hasEnded(uptimeAtTermStart, 14_999)).toBe(false)
    expect(hasEnded(uptimeAtTermStart, 15_000)).toBe(true)
    expect(hasEnded(uptimeAtTermStart, 19_000)).toBe(true)
  })

  it("keeps its remaining time in a new term, however far ahead the new leader's clock is", () => {
    // The lease has 6 seconds left.
    const uptimeAtTermStart = 9_000
    expect(hasEnded(uptimeAtTermStart, 0)).toBe(false)
    expect(hasEnded(uptimeAtTermStart, 5_999)).toBe(false)
    expect(hasEnded(uptimeAtTermStart, 6_000)).toBe(true)
  })

  it("does not end in the first two seconds of a term, so that its holder can find the new leader", () => {
    // The lease has only 100 ms left.
    const uptimeAtTermStart = 14_900
    expect(hasEnded(uptimeAtTermStart, 0)).toBe(false)
    expect(hasEnded(uptimeAtTermStart, 1_999)).toBe(false)
    expect(hasEnded(uptimeAtTermStart, 2_000)).toBe(true)
  })
})
