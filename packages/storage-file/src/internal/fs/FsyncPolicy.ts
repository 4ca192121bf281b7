/**
 * Decides for `NodeLogFile` whether an fsync runs on the event loop or in the thread pool.
 *
 * On a fast disk, handing a small fsync to another thread and back only makes it slower. But an fsync on the
 * event loop blocks the process, so a slow one would delay heartbeats and votes. Therefore an fsync runs on
 * the event loop, except in these cases:
 *
 * - It is large, which mostly happens for a snapshot.
 * - A large fsync is under way, and keeps the disk busy.
 * - A recent fsync on the event loop was slow, or a large one was. The policy then waits for a _streak_ of
 *   fast fsyncs in the pool.
 *
 * The required streak doubles with each slow fsync on the event loop, so that a disk which is often slow
 * rarely blocks the process. It shrinks again while fsyncs on the event loop are fast, because the cause may
 * have been a busy CPU, which also makes a disk look slow.
 */

/** An fsync that takes at least this long is slow. This is far below any useful heartbeat interval. */
export const slowMillis = 2

/** An fsync of more bytes than this is large, and always runs in the pool. */
export const maxLoopBytes = 512 * 1024

/** The bounds of the required streak, as numbers of fsyncs. */
const minStreak = 64
const maxStreak = 8192

export class FsyncPolicy {
  /** How many more fast fsyncs in a row are needed in the pool. At 0, the event loop may be used. */
  private streakLeft = 0
  /** The streak that will be required after the next slow fsync that is small. */
  private requiredStreak = minStreak
  /**
   * Fast fsyncs in a row on the event loop. At `minStreak`, this halves `requiredStreak` and starts again.
   */
  private fastOnLoop = 0
  private largeFsyncsUnderWay = 0

  /** `unsyncedBytes` is how much has been written to the file since its last fsync. */
  mayRunOnEventLoop(unsyncedBytes: number): boolean {
    return this.streakLeft === 0 && this.largeFsyncsUnderWay === 0 && unsyncedBytes <= maxLoopBytes
  }

  /** Call this before an fsync in the pool, and `endedInPool` when it has ended, even if it has failed. */
  startInPool(syncedBytes: number): void {
    if (syncedBytes > maxLoopBytes) this.largeFsyncsUnderWay += 1
  }

  /** Records how long an fsync in the pool took. */
  endedInPool(millis: number, syncedBytes: number): void {
    const isFast = millis < slowMillis
    if (syncedBytes > maxLoopBytes) {
      this.largeFsyncsUnderWay -= 1
      // After a slow large fsync, small ones stay in the pool for at least the shortest streak. A fast large
      // one says nothing about small ones, so it does not count towards a streak.
      if (!isFast) this.streakLeft = Math.max(this.streakLeft, minStreak)
    } else if (this.streakLeft > 0) {
      // A slow fsync breaks the streak, which then begins again.
      this.streakLeft = isFast ? this.streakLeft - 1 : this.requiredStreak
    }
  }

  /** Records how long an fsync on the event loop took. */
  ranOnLoop(millis: number): void {
    if (millis < slowMillis) return this.countFastOnLoop()
    this.fastOnLoop = 0
    this.streakLeft = this.requiredStreak
    this.requiredStreak = Math.min(2 * this.requiredStreak, maxStreak)
  }

  private countFastOnLoop(): void {
    this.fastOnLoop += 1
    if (this.fastOnLoop < minStreak) return
    this.fastOnLoop = 0
    this.requiredStreak = Math.max(minStreak, this.requiredStreak / 2)
  }
}
