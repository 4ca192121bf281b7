/**
 * Tests the pure rules for which objects of an archive have expired, and for when a new backup is due.
 *
 * A cluster's _history_ consists of backups and of _segments_, which hold consecutive log entries. A restore
 * loads a backup and replays the segments after it, so it cannot cross a _gap_ of missing entries. The
 * _retention_ is how far back a restore must be possible. The rules need only the objects' keys.
 */
import { describe, expect, it } from "vitest"
import * as Retention from "../../src/internal/archiver/Retention.ts"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as Keys from "../../src/internal/Keys.ts"

/** The timestamp of the entry at `index`. */
const millisOf = (index: number) => 10 * index

/** The fields of a key that describe the object's last entry. */
const endingAt = (lastIndex: number) => ({
  lastIndex,
  lastMillis: millisOf(lastIndex),
  lastHash: Keys.unknownHash
})

const backupKey = (index: number) => Keys.toBackupKey("h", endingAt(index))

const segmentKey = (firstIndex: number, lastIndex: number) =>
  Keys.toSegmentKey("h", {
    firstIndex,
    firstMillis: millisOf(firstIndex),
    ...endingAt(lastIndex),
    previousHash: Keys.unknownHash,
    aheadMillis: 0
  })

/** A history with two restorable ranges, 2 to 20 and 25 to 30. */
const keys = [
  ...[2, 10, 15, 25].map(backupKey),
  segmentKey(3, 6),
  segmentKey(5, 8), // It overlaps with the one before.
  segmentKey(9, 11), // It reaches across the backup at 10.
  segmentKey(12, 15),
  segmentKey(16, 20),
  segmentKey(25, 30) // The entries 21 to 24 are missing.
]
const rangeCount = 2

const toHistory = (kept: Iterable<string>) =>
  Catalog.toHistories(Array.from(kept, (key) => ({ key, sizeBytes: 1 })))[0]!
const history = toHistory(keys)

/** The time of each entry and the times halfway between them, until just after the end of the history. */
const times: Array<number> = []
for (let index = 0; index <= 31; index += 0.5) times.push(millisOf(index))

describe("retention", () => {
  it("keeps every time inside it restorable after each single deletion, and opens no gap", () => {
    // `oldestMillis` is the oldest time inside the retention.
    for (const oldestMillis of times) {
      const { backups, segments } = Retention.findExpired(history, oldestMillis)
      const kept = new Set(keys)
      for (const { key } of [...backups, ...segments]) {
        kept.delete(key)
        const remaining = toHistory(kept)
        expect(Catalog.findRanges(remaining).length).toBeLessThanOrEqual(rangeCount)
        // A plan names the objects that a restore of that time reads.
        for (const millis of times.filter((time) => time >= oldestMillis))
          expect(Catalog.findPlan(remaining, { millis })).toEqual(Catalog.findPlan(history, { millis }))
      }
    }
  })

  it("leaves only the newest backup and its segments when everything is old", () => {
    expect(Retention.findExpired(history, Infinity)).toEqual({
      backups: history.backups.slice(0, -1),
      segments: history.segments.slice(0, -1)
    })
  })
})

describe("a new backup", () => {
  const dayMillis = 86_400_000
  const limits = { retentionMillis: 7 * dayMillis, backupAfterSegments: 10, backupAfterBytes: 100 }

  /**
   * `backupBytes` and `ageMillis` describe the newest backup, and `segments` and `bytes` the log after it.
   */
  const isDue = (given: { backupBytes: number; ageMillis: number; segments: number; bytes: number }) => {
    const { ageMillis, backupBytes, bytes, segments } = given
    return Retention.isBackupDue(
      { lastMillis: 0, sizeBytes: backupBytes },
      { segments, bytes },
      limits,
      ageMillis
    )
  }

  it("is not due just below all limits", () => {
    expect(isDue({ backupBytes: 1, ageMillis: dayMillis - 1, segments: 9, bytes: 99 })).toBe(false)
  })

  it("is due when the number of segments reaches its limit", () => {
    expect(isDue({ backupBytes: 1, ageMillis: 0, segments: 10, bytes: 1 })).toBe(true)
  })

  it("is due when the size of the log reaches its limit", () => {
    expect(isDue({ backupBytes: 1, ageMillis: 0, segments: 1, bytes: 100 })).toBe(true)
  })

  it("is not due while the log is over its limit, but smaller than the last backup", () => {
    expect(isDue({ backupBytes: 500, ageMillis: 0, segments: 1, bytes: 499 })).toBe(false)
  })

  it("is due after a day with a write", () => {
    expect(isDue({ backupBytes: 1, ageMillis: dayMillis, segments: 1, bytes: 1 })).toBe(true)
  })

  it("is not due even after 100 days without a write", () => {
    expect(isDue({ backupBytes: 1, ageMillis: 100 * dayMillis, segments: 0, bytes: 0 })).toBe(false)
  })
})
