import { describe, expect, it } from "vitest"
import * as Retention from "../../src/internal/archiver/Retention.ts"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as Keys from "../../src/internal/Keys.ts"

/** Entry N has the time 10 * N. Segments overlap, reach across backups, and have a gap from 21 to 24. */
const end = (lastIndex: number) => ({ lastIndex, lastMillis: 10 * lastIndex, lastHash: Keys.unknownHash })
const keys = [
  ...[2, 10, 15, 25].map((index) => Keys.toBackupKey("h", end(index))),
  ...(
    [
      [3, 6],
      [5, 8],
      [9, 11],
      [12, 15],
      [16, 20],
      [25, 30]
    ] as const
  ).map(([firstIndex, last]) =>
    Keys.toSegmentKey("h", {
      firstIndex,
      firstMillis: 10 * firstIndex,
      ...end(last),
      previousHash: Keys.unknownHash,
      aheadMillis: 0
    })
  )
]
const toHistory = (kept: Iterable<string>) =>
  Catalog.toHistories(Array.from(kept, (key) => ({ key, sizeBytes: 1 })))[0]!
const history = toHistory(keys)

describe("retention", () => {
  it("keeps every time inside it restorable after each single deletion, and opens no gap", () => {
    for (let oldestMillis = 0; oldestMillis <= 310; oldestMillis += 5) {
      const { backups, segments } = Retention.findExpired(history, oldestMillis)
      const kept = new Set(keys)
      for (const { key } of [...backups, ...segments]) {
        kept.delete(key)
        const left = toHistory(kept)
        expect(Catalog.findRanges(left).length).toBeLessThanOrEqual(2)
        for (let millis = oldestMillis; millis <= 310; millis += 5)
          expect(Catalog.findPlan(left, { millis })).toEqual(Catalog.findPlan(history, { millis }))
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

describe("a backup", () => {
  const day = 86_400_000
  const limits = { retentionMillis: 7 * day, backupAfterSegments: 10, backupAfterBytes: 100 }
  it.each([
    ["is not due below all limits", 1, 9, 99, day - 1, false],
    ["is due by segments", 1, 10, 1, 0, true],
    ["is due by bytes", 1, 1, 100, 0, true],
    ["of a large state waits for as much log", 500, 1, 499, 0, false],
    ["is due after a day with a write", 1, 1, 1, day, true],
    ["is never due without a write", 1, 0, 0, 100 * day, false]
  ])("%s", (_, sizeBytes, segments, bytes, nowMillis, isDue) => {
    expect(Retention.isBackupDue({ lastMillis: 0, sizeBytes }, { segments, bytes }, limits, nowMillis)).toBe(
      isDue
    )
  })
})
