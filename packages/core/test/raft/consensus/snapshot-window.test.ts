/**
 * Tests `SnapshotWindow`, the pure functions that decide which chunks of a snapshot a leader sends, and when
 * it sends one again. A small loop stands in for `SnapshotSender`, and each test scripts the peer's
 * progress.
 *
 * The _window_ is the chunks in flight. It is _open_, with room for 16 chunks, while the peer acknowledges
 * them. Otherwise it is _closed_, and has room for one.
 *
 * A _round_ is a counter that each heartbeat carries and each reply echoes. A chunk is _overdue_ if the peer
 * has answered a later round without acknowledging it. In these tests a round begins every millisecond, so a
 * chunk that is sent at 1010 ms belongs to round 1010.
 */
import { describe, expect, it } from "vitest"
import type { TransferProgress } from "../../../src/internal/raft/consensus/Snapshotting.ts"
import * as SnapshotWindow from "../../../src/internal/raft/snapshots/SnapshotWindow.ts"

/** A snapshot of 100 chunks. */
const defaults: SnapshotWindow.WindowOptions = { sizeBytes: 10_000, chunkBytes: 100, stallTimeoutMillis: 500 }

/** How many chunks an open window holds. */
const openWindowChunks = 16

/** The progress of a peer that is connected, but has answered nothing. */
const noProgress: TransferProgress = { offset: 0, confirmedRound: 0, isLost: false }

/**
 * A sender of one snapshot. `onProgress` tells it the time and the peer's progress, where `offset` is the
 * next byte that the peer needs. It then sends all the chunks that it may, and returns their offsets.
 */
const sender = (options = defaults) => {
  let window = SnapshotWindow.initial
  const onProgress = (nowMillis: number, progress: Partial<TransferProgress>): Array<number> => {
    window = SnapshotWindow.onPeerProgress(window, { ...noProgress, ...progress }, nowMillis, options)
    const round = nowMillis
    const sentOffsets: Array<number> = []
    while (SnapshotWindow.hasCapacity(window, options)) {
      sentOffsets.push(window.sentBytes)
      const bytes = Math.min(options.chunkBytes, options.sizeBytes - window.sentBytes)
      window = SnapshotWindow.onChunkSent(window, bytes, round)
    }
    return sentOffsets
  }
  return { onProgress }
}

describe("the window of a snapshot", () => {
  it("begins with one chunk, which is not repeated while the peer sends nothing", () => {
    const { onProgress } = sender()
    expect(onProgress(1000, noProgress)).toEqual([0])
    for (const nowMillis of [1001, 1500, 9000]) expect(onProgress(nowMillis, noProgress)).toEqual([])
  })

  it("repeats the first chunk at growing intervals while the peer answers heartbeats but does not acknowledge it", () => {
    const { onProgress } = sender()
    const sendTimesMillis: Array<number> = []
    for (let nowMillis = 0; nowMillis < 8000; nowMillis += 100) {
      const sentOffsets = onProgress(nowMillis, { confirmedRound: nowMillis })
      if (sentOffsets.length > 0) sendTimesMillis.push(nowMillis)
    }
    // A chunk is found overdue one step after it was sent, and is repeated at the first step after a delay.
    // That delay begins at an eighth of the stall timeout, 62.5 ms, and doubles up to four stall timeouts,
    // 2000 ms.
    expect(sendTimesMillis).toEqual([0, 200, 500, 900, 1600, 2800, 5000, 7200])
  })

  it("opens when the peer acknowledges a chunk", () => {
    const { onProgress } = sender()
    onProgress(1000, noProgress)
    const sentOffsets = onProgress(1010, { offset: 100, confirmedRound: 1010 })
    expect(sentOffsets).toHaveLength(openWindowChunks)
    expect([sentOffsets[0], sentOffsets.at(-1)]).toEqual([100, 1600])
    // Two more acknowledged chunks make room for two new ones.
    expect(onProgress(1020, { offset: 300, confirmedRound: 1020 })).toEqual([1700, 1800])
  })

  it("does not send what the peer has from an earlier transfer", () => {
    const { onProgress } = sender()
    onProgress(1000, noProgress)
    expect(onProgress(1010, { offset: 9900, confirmedRound: 1010 })).toEqual([9900])
  })

  it("repeats nothing on a slow link, while the peer answers only earlier rounds", () => {
    const { onProgress } = sender()
    onProgress(1000, noProgress)
    onProgress(1010, { offset: 100 })
    for (const now of [2000, 9000, 90_000])
      expect(onProgress(now, { offset: 100, confirmedRound: 1010 })).toEqual([])
  })

  it("closes when chunks are overdue for more than the stall timeout, and continues from the peer's offset", () => {
    const { onProgress } = sender()
    onProgress(1000, noProgress)
    onProgress(1010, { offset: 100 })

    // The chunks were sent in round 1010, so they are overdue from the first answer to round 1011.
    const overdue = { offset: 100, confirmedRound: 1011 }
    expect(onProgress(3000, overdue)).toEqual([])
    expect(onProgress(3500, overdue)).toEqual([])
    expect(onProgress(3501, overdue)).toEqual([100])

    // The repeated chunk belongs to round 3501, and is not overdue. Its acknowledgement opens the window
    // again.
    expect(onProgress(9000, overdue)).toEqual([])
    expect(onProgress(9010, { offset: 200 })).toHaveLength(openWindowChunks)
  })

  it("closes at once when the connection breaks", () => {
    const { onProgress } = sender()
    onProgress(1000, noProgress)
    onProgress(1010, { offset: 100 })
    expect(onProgress(1020, { offset: 100, isLost: true })).toEqual([100])
  })

  it("begins again at offset 0 when the peer has lost what it had received", () => {
    const { onProgress } = sender()
    onProgress(1000, noProgress)
    onProgress(1010, { offset: 100, confirmedRound: 1010 })
    onProgress(1020, { offset: 600, confirmedRound: 1020 })
    expect(onProgress(1030, { offset: 0, confirmedRound: 1030 })).toEqual([0])
    expect(onProgress(1040, { offset: 100, confirmedRound: 1040 })).toHaveLength(openWindowChunks)
  })

  it("sends an empty snapshot as one chunk, and repeats that only after it has become overdue", () => {
    const { onProgress } = sender({ ...defaults, sizeBytes: 0 })
    expect(onProgress(1000, noProgress)).toEqual([0])
    expect(onProgress(2000, noProgress)).toEqual([])
    expect(onProgress(4000, { confirmedRound: 4000 })).toEqual([])
    expect(onProgress(4100, { confirmedRound: 4000 })).toEqual([0])
  })

  it("sends nothing after the end of the snapshot", () => {
    const { onProgress } = sender()
    onProgress(1000, noProgress)
    expect(onProgress(1010, { offset: 9800, confirmedRound: 1010 })).toEqual([9800, 9900])
    expect(onProgress(1020, { offset: 10_000, confirmedRound: 1020 })).toEqual([])
  })
})
