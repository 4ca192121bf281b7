import { describe, expect, it } from "@effect/vitest"
import { FsyncPolicy, maxLoopBytes, slowMillis } from "../../src/internal/fs/FsyncPolicy.ts"

const quick = slowMillis / 10

/** Fsyncs in the pool until fsyncs may run on the event loop again. Returns their number. */
const fsyncsInPool = (policy: FsyncPolicy, millis: number, atMost: number): number => {
  let count = 0
  while (!policy.mayRunOnEventLoop(100) && count < atMost) {
    policy.endedInPool(millis, 100)
    count += 1
  }
  return count
}

describe("FsyncPolicy", () => {
  it("runs fsyncs on the event loop while the disk is fast", () => {
    const policy = new FsyncPolicy()
    for (let i = 0; i < 1000; i++) {
      expect(policy.mayRunOnEventLoop(100)).toBe(true)
      policy.ranOnLoop(quick)
    }
  })

  it("runs the fsync of a large write in the pool, however fast the disk is", () => {
    expect(new FsyncPolicy().mayRunOnEventLoop(maxLoopBytes + 1)).toBe(false)
  })

  it("leaves the event loop after one slow fsync, and returns after many fast ones", () => {
    const policy = new FsyncPolicy()
    policy.ranOnLoop(slowMillis)
    const first = fsyncsInPool(policy, quick, 100_000)
    expect(first).toBeGreaterThan(10)
    policy.ranOnLoop(slowMillis)
    expect(fsyncsInPool(policy, quick, 100_000)).toBe(2 * first)
  })

  it("forgets earlier slow fsyncs after many fast ones on the event loop", () => {
    const policy = new FsyncPolicy()
    const slowOnLoop = () => {
      policy.ranOnLoop(slowMillis)
      return fsyncsInPool(policy, quick, 100_000)
    }
    const first = slowOnLoop()
    for (let i = 0; i < 4; i++) slowOnLoop()
    const long = slowOnLoop()
    expect(long).toBe(32 * first)
    for (let i = 0; i < first; i++) policy.ranOnLoop(quick)
    expect(slowOnLoop()).toBe(long)
    for (let i = 0; i < 20 * first; i++) policy.ranOnLoop(quick)
    expect(slowOnLoop()).toBe(first)
  })

  it("does not return to the event loop while some fsyncs are slow", () => {
    const policy = new FsyncPolicy()
    policy.ranOnLoop(slowMillis)
    for (let i = 0; i < 1000; i++) {
      policy.endedInPool(i % 20 === 0 ? slowMillis : quick, 100)
      expect(policy.mayRunOnEventLoop(100)).toBe(false)
    }
  })

  it("ignores large fsyncs when it measures the disk", () => {
    const policy = new FsyncPolicy()
    policy.ranOnLoop(slowMillis)
    for (let i = 0; i < 1000; i++) {
      policy.startInPool(maxLoopBytes + 1)
      policy.endedInPool(quick, maxLoopBytes + 1)
    }
    expect(policy.mayRunOnEventLoop(100)).toBe(false)
  })

  it("leaves the event loop during a large fsync, and for some time after", () => {
    const policy = new FsyncPolicy()
    policy.startInPool(maxLoopBytes + 1)
    expect(policy.mayRunOnEventLoop(100)).toBe(false)
    expect(fsyncsInPool(policy, quick, 1000)).toBe(1000)
    policy.endedInPool(slowMillis, maxLoopBytes + 1)
    expect(policy.mayRunOnEventLoop(100)).toBe(false)
    expect(fsyncsInPool(policy, quick, 1000)).toBeGreaterThan(10)
    expect(policy.mayRunOnEventLoop(100)).toBe(true)
  })

  it("returns to the event loop immediately after a large fsync that was fast", () => {
    const policy = new FsyncPolicy()
    policy.startInPool(Number.POSITIVE_INFINITY)
    expect(policy.mayRunOnEventLoop(100)).toBe(false)
    policy.endedInPool(quick, Number.POSITIVE_INFINITY)
    expect(policy.mayRunOnEventLoop(100)).toBe(true)
  })

  it("stays on the event loop during a small fsync in the pool", () => {
    const policy = new FsyncPolicy()
    policy.startInPool(100)
    expect(policy.mayRunOnEventLoop(100)).toBe(true)
    policy.endedInPool(quick, 100)
    expect(policy.mayRunOnEventLoop(100)).toBe(true)
  })
})
