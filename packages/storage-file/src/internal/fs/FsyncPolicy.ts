/**
 * Decides whether an fsync runs on the event loop or in the thread pool.
 *
 * On a fast disk, handing a small fsync to another thread and back only makes it slower. A slow or large
 * fsync must not delay heartbeats and votes. So after a slow fsync on the event loop, the next ones run in
 * the pool until enough of them in a row were fast. This number doubles each time the event loop has a slow
 * fsync again, and halves while its fsyncs are fast, because a busy CPU also makes a disk look slow.
 *
 * During a large fsync, mostly of a snapshot, small fsyncs run in the pool too, because the disk is busy.
 */

/** A longer fsync is slow. This is far below any useful heartbeat interval. */
export const slowMillis = 2

/** A larger fsync always runs in the pool. */
export const maxLoopBytes = 512 * 1024

const minRequiredQuickFsyncs = 64
const maxRequiredQuickFsyncs = 8192

export class FsyncPolicy {
  /** How many more fast fsyncs in a row are needed in the pool before the event loop is used again. */
  private quickFsyncsLeft = 0
  private requiredQuickFsyncs = minRequiredQuickFsyncs
  /** Fast fsyncs in a row on the event loop, since the required number was halved. */
  private quickOnLoop = 0
  private largeFsyncs = 0

  /** Whether an fsync of what was written since the last one may run on the event loop. */
  mayRunOnEventLoop(unsyncedBytes: number): boolean {
    return this.quickFsyncsLeft === 0 && this.largeFsyncs === 0 && unsyncedBytes <= maxLoopBytes
  }

  /** Call `endedInPool` when the fsync has ended, also after a failure. */
  startInPool(syncedBytes: number): void {
    if (syncedBytes > maxLoopBytes) this.largeFsyncs += 1
  }

  /**
   * After a slow large fsync, small ones stay in the pool for a while. A fast large one says nothing about
   * small ones.
   */
  endedInPool(millis: number, syncedBytes: number): void {
    const isQuick = millis < slowMillis
    if (syncedBytes > maxLoopBytes) {
      this.largeFsyncs -= 1
      if (!isQuick) this.quickFsyncsLeft = Math.max(this.quickFsyncsLeft, minRequiredQuickFsyncs)
    } else if (this.quickFsyncsLeft > 0) {
      this.quickFsyncsLeft = isQuick ? this.quickFsyncsLeft - 1 : this.requiredQuickFsyncs
    }
  }

  ranOnLoop(millis: number): void {
    if (millis < slowMillis) return this.onQuickLoopFsync()
    this.quickOnLoop = 0
    this.quickFsyncsLeft = this.requiredQuickFsyncs
    this.requiredQuickFsyncs = Math.min(2 * this.requiredQuickFsyncs, maxRequiredQuickFsyncs)
  }

  private onQuickLoopFsync(): void {
    this.quickOnLoop += 1
    if (this.quickOnLoop < minRequiredQuickFsyncs) return
    this.quickOnLoop = 0
    this.requiredQuickFsyncs = Math.max(minRequiredQuickFsyncs, this.requiredQuickFsyncs / 2)
  }
}
