/**
 * Finds out whether a statement was slow because it waited for the disk, and not because it computed or its
 * process got no CPU time. The core's `SlowSteps` needs that for its warning about a blocked event loop, and
 * `QueryRuns` needs it to move such a statement to the child process.
 *
 * SQLite does not report its reads. So we look at the number of blocks that the whole process has read from
 * disks. That takes a system call, which `Database` and `Replay` avoid for most statements: they call
 * `refresh` before a statement only if the last count is stale, and `charge` after it only if it took longer
 * than `leastWaitMillis`.
 */
import { lastHandler } from "@effect-raft/core/unstable"

/** A shorter statement has not waited for a disk, or not long enough to matter. */
export const leastWaitMillis = 0.2

/**
 * A count is renewed if it is older than this when a statement begins. Otherwise the statement could be
 * blamed for reads that happened long before it, such as those of a backup.
 */
const maxCountAgeMillis = 100

/** The number of blocks that this process has read from disks since it started. */
export const countBlocks = (): number => process.resourceUsage().fsRead

export class DiskReads {
  /**
   * When `lastCount` becomes stale, by the `stopwatch`. Call `refresh` before a statement that begins later.
   */
  staleAtMillis = -Infinity
  /** The result of `countBlocks` at the last `refresh`. */
  private lastCount = 0

  refresh(nowMillis: number): void {
    this.lastCount = countBlocks()
    this.staleAtMillis = nowMillis + maxCountAgeMillis
  }

  /**
   * Called after a statement. If the process has read any block since the last count, the statement's whole
   * duration is added to the time that `SlowSteps` blames on the disk.
   */
  charge(beganMillis: number, tookMillis: number): void {
    const countBefore = this.lastCount
    this.refresh(beganMillis + tookMillis)
    if (this.lastCount > countBefore) lastHandler.diskMillis += tookMillis
  }
}
