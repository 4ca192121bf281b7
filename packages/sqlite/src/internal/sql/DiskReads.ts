/**
 * Tells a statement that waits for the disk from one that computes, or whose process gets no CPU time. SQLite
 * doesn't report that, so this looks at the blocks that the whole process has read, which takes a system
 * call.
 */
import { lastHandler } from "@effect-raft/core/unstable"

/** A shorter statement has not waited for a disk, or not long enough to matter. */
export const leastWaitMillis = 0.2

/** Earlier reads, such as those of a backup, are not charged to a statement. */
const staleMillis = 100

export const countBlocks = (): number => process.resourceUsage().fsRead

export class DiskReads {
  /** By the `stopwatch`. A statement that begins later must first call `refresh`. */
  staleAtMillis = -Infinity
  private blocks = 0

  refresh(nowMillis: number): void {
    this.blocks = countBlocks()
    this.staleAtMillis = nowMillis + staleMillis
  }

  /** Adds a statement that has read from the disk to the time that `SlowSteps` blames on it. */
  charge(beganMillis: number, tookMillis: number): void {
    const before = this.blocks
    this.refresh(beganMillis + tookMillis)
    if (this.blocks > before) lastHandler.diskMillis += tookMillis
  }
}
