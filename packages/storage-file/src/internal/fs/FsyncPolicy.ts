/**
 * Decides whether a flush runs on the event loop or in the thread pool.
 *
 * On a fast disk, handing a small flush to another thread and back only makes it slower. A slow or large flush must not delay
 * heartbeats and votes. So after a slow flush on the event loop, the next ones run in the pool until enough of them in a row were
 * fast. This number doubles each time the event loop has a slow flush again, and halves while its flushes are fast, because a busy
 * processor also makes a disk look slow.
 *
 * During a large flush, mostly of a snapshot, small flushes run in the pool too, because the disk is busy.
 */

/** A longer flush is slow. This is far below any useful heartbeat interval. */
export const slowMillis = 2

/** A larger flush always runs in the pool. */
export const maxLoopBytes = 512 * 1024

const minRequiredQuickFlushes = 64
const maxRequiredQuickFlushes = 8192

export class FsyncPolicy {
  /** How many more fast flushes in a row are needed in the pool before the event loop is used again. */
  private quickFlushesLeft = 0
  private requiredQuickFlushes = minRequiredQuickFlushes
  /** Fast flushes in a row on the event loop, since the required number was halved. */
  private quickOnLoop = 0
  private largeFlushes = 0

  /** Whether a flush of what was written since the last one may run on the event loop. */
  mayRunOnEventLoop(unflushedBytes: number): boolean {
    return this.quickFlushesLeft === 0 && this.largeFlushes === 0 && unflushedBytes <= maxLoopBytes
  }

  /** Call `endedInPool` when the flush has ended, also after a failure. */
  startInPool(flushedBytes: number): void {
    if (flushedBytes > maxLoopBytes) this.largeFlushes += 1
  }

  /** After a slow large flush, small ones stay in the pool for a while. A fast large one says nothing about small ones. */
  endedInPool(millis: number, flushedBytes: number): void {
    const isQuick = millis < slowMillis
    if (flushedBytes > maxLoopBytes) {
      this.largeFlushes -= 1
      if (!isQuick) this.quickFlushesLeft = Math.max(this.quickFlushesLeft, minRequiredQuickFlushes)
    } else if (this.quickFlushesLeft > 0) {
      this.quickFlushesLeft = isQuick ? this.quickFlushesLeft - 1 : this.requiredQuickFlushes
    }
  }

  ranOnLoop(millis: number): void {
    if (millis < slowMillis) return this.onQuickLoopFlush()
    this.quickOnLoop = 0
    this.quickFlushesLeft = this.requiredQuickFlushes
    this.requiredQuickFlushes = Math.min(2 * this.requiredQuickFlushes, maxRequiredQuickFlushes)
  }

  private onQuickLoopFlush(): void {
    this.quickOnLoop += 1
    if (this.quickOnLoop < minRequiredQuickFlushes) return
    this.quickOnLoop = 0
    this.requiredQuickFlushes = Math.max(minRequiredQuickFlushes, this.requiredQuickFlushes / 2)
  }
}
