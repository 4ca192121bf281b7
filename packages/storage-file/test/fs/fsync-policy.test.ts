/**
 * Tests `FsyncPolicy`, which decides whether an fsync runs on the event loop or in the thread pool. The event
 * loop is quicker, but a slow fsync there blocks the process. No fsync happens in these tests: they only tell
 * the policy the durations and sizes of imagined ones.
 *
 * An fsync is _slow_ if it takes at least `slowMillis`, and _large_ if it has more than `maxLoopBytes`. After
 * a slow one, the policy stays in the pool until it has seen a _streak_ of fast ones there.
 */
import { describe, expect, it } from "@effect/vitest"
import { FsyncPolicy, maxLoopBytes, slowMillis } from "../../src/internal/fs/FsyncPolicy.ts"

const fastMillis = slowMillis / 10

const smallBytes = 100
const largeBytes = maxLoopBytes + 1

/**
 * Reports fast, small fsyncs in the pool until the policy allows the event loop again, or until there have
 * been `atMost`. Returns their number.
 */
const streakUntilEventLoop = (policy: FsyncPolicy, atMost = 100_000): number => {
  let count = 0
  while (!policy.mayRunOnEventLoop(smallBytes) && count < atMost) {
    policy.endedInPool(fastMillis, smallBytes)
    count += 1
  }
  return count
}

describe("FsyncPolicy", () => {
  it("runs fsyncs on the event loop while the disk is fast", () => {
    const policy = new FsyncPolicy()
    for (let i = 0; i < 1000; i++) {
      expect(policy.mayRunOnEventLoop(smallBytes)).toBe(true)
      policy.ranOnLoop(fastMillis)
    }
  })

  it("runs the fsync of a large write in the pool, however fast the disk is", () => {
    expect(new FsyncPolicy().mayRunOnEventLoop(largeBytes)).toBe(false)
  })

  it("leaves the event loop for a streak after a slow fsync, and for twice as long after the next", () => {
    const policy = new FsyncPolicy()
    policy.ranOnLoop(slowMillis)
    const firstStreak = streakUntilEventLoop(policy)
    expect(firstStreak).toBeGreaterThan(10)
    policy.ranOnLoop(slowMillis)
    expect(streakUntilEventLoop(policy)).toBe(2 * firstStreak)
  })

  it("shortens the streak again after many fast fsyncs on the event loop", () => {
    const policy = new FsyncPolicy()
    const streakAfterSlowFsync = () => {
      policy.ranOnLoop(slowMillis)
      return streakUntilEventLoop(policy)
    }

    // Five more slow fsyncs double the streak five times.
    const shortestStreak = streakAfterSlowFsync()
    for (let i = 0; i < 4; i++) streakAfterSlowFsync()
    const longStreak = streakAfterSlowFsync()
    expect(longStreak).toBe(2 ** 5 * shortestStreak)

    // As many fast fsyncs as the shortest streak has halve the next streak, which undoes one doubling.
    for (let i = 0; i < shortestStreak; i++) policy.ranOnLoop(fastMillis)
    expect(streakAfterSlowFsync()).toBe(longStreak)

    // Twenty halvings undo all doublings, but don't go below the shortest streak.
    for (let i = 0; i < 20 * shortestStreak; i++) policy.ranOnLoop(fastMillis)
    expect(streakAfterSlowFsync()).toBe(shortestStreak)
  })

  it("does not return to the event loop while every 20th fsync in the pool is slow", () => {
    const policy = new FsyncPolicy()
    policy.ranOnLoop(slowMillis)
    for (let i = 0; i < 1000; i++) {
      policy.endedInPool(i % 20 === 0 ? slowMillis : fastMillis, smallBytes)
      expect(policy.mayRunOnEventLoop(smallBytes)).toBe(false)
    }
  })

  it("does not count fast fsyncs towards a streak if they are large", () => {
    const policy = new FsyncPolicy()
    policy.ranOnLoop(slowMillis)
    for (let i = 0; i < 1000; i++) {
      policy.startInPool(largeBytes)
      policy.endedInPool(fastMillis, largeBytes)
    }
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(false)
  })

  it("leaves the event loop during a large fsync, and for a streak after it if it was slow", () => {
    const policy = new FsyncPolicy()
    policy.startInPool(largeBytes)
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(false)
    // No number of fast fsyncs helps while the large one is under way.
    const atMost = 1000
    expect(streakUntilEventLoop(policy, atMost)).toBe(atMost)

    policy.endedInPool(slowMillis, largeBytes)
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(false)
    expect(streakUntilEventLoop(policy, atMost)).toBeGreaterThan(10)
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(true)
  })

  it("returns to the event loop immediately after a large fsync that was fast", () => {
    const policy = new FsyncPolicy()
    policy.startInPool(Number.POSITIVE_INFINITY)
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(false)
    policy.endedInPool(fastMillis, Number.POSITIVE_INFINITY)
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(true)
  })

  it("stays on the event loop during a small fsync in the pool", () => {
    const policy = new FsyncPolicy()
    policy.startInPool(smallBytes)
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(true)
    policy.endedInPool(fastMillis, smallBytes)
    expect(policy.mayRunOnEventLoop(smallBytes)).toBe(true)
  })
})
