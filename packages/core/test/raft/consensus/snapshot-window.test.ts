/**
 * How far a leader sends a snapshot ahead of the peer's answers.
 */
import { describe, expect, it } from "vitest"
import type { TransferProgress } from "../../../src/internal/raft/consensus/Snapshotting.ts"
import * as SnapshotWindow from "../../../src/internal/raft/snapshots/SnapshotWindow.ts"

const terms: SnapshotWindow.WindowOptions = { sizeBytes: 10_000, chunkBytes: 100, stallTimeoutMillis: 500 }

/** Sends all chunks that may be sent now, as the fiber does. Returns the offset of each chunk. */
const sendAll = (
  window: SnapshotWindow.SnapshotWindow,
  nowMillis: number,
  { sizeBytes }: { sizeBytes: number }
) => {
  const begins: Array<number> = []
  let next = window
  while (SnapshotWindow.hasCapacity(next, { ...terms, sizeBytes })) {
    begins.push(next.sentBytes)
    const bytes = Math.min(terms.chunkBytes, sizeBytes - next.sentBytes)
    next = SnapshotWindow.onChunkSent(next, bytes, nowMillis)
  }
  return { window: next, begins }
}

/**
 * A sender. `onProgress` reports the peer's progress to it, and returns the offsets of the chunks that it
 * then sends. A round begins every millisecond, so rounds and times have the same numbers.
 */
const sender = ({ sizeBytes } = terms) => {
  let window = SnapshotWindow.initial
  return {
    onProgress: (nowMillis: number, progress: Partial<TransferProgress>) => {
      const all = { offset: 0, confirmedRound: 0, isLost: false, ...progress }
      const looked = SnapshotWindow.onPeerProgress(window, all, nowMillis, { ...terms, sizeBytes })
      const after = sendAll(looked, nowMillis, { sizeBytes })
      window = after.window
      return after.begins
    }
  }
}

describe("the window of a snapshot", () => {
  it("begins with one chunk, which is not repeated while the peer sends nothing", () => {
    const { onProgress } = sender()
    expect(onProgress(1000, {})).toEqual([0])
    for (const nowMillis of [1001, 1500, 9000]) expect(onProgress(nowMillis, {})).toEqual([])
  })

  it("repeats the first chunk with a backoff, after the peer has answered a later round without having it", () => {
    const { onProgress } = sender()
    const times = Array.from({ length: 80 }, (_, at) => 100 * at)
    expect(times.filter((now) => onProgress(now, { confirmedRound: now }).length > 0)).toEqual([
      0, 200, 500, 900, 1600, 2800, 5000, 7200
    ])
  })

  it("opens when the peer acknowledges a chunk", () => {
    const { onProgress } = sender()
    onProgress(1000, {})
    const begins = onProgress(1010, { offset: 100, confirmedRound: 1010 })
    expect([begins.length, begins[0], begins.at(-1)]).toEqual([16, 100, 1600])
    expect(onProgress(1020, { offset: 300, confirmedRound: 1020 })).toEqual([1700, 1800])
  })

  it("does not send what the peer has from an earlier transfer", () => {
    const { onProgress } = sender()
    onProgress(1000, {})
    expect(onProgress(1010, { offset: 9900, confirmedRound: 1010 })).toEqual([9900])
  })

  it("repeats nothing on a slow link, while the peer answers only earlier rounds", () => {
    const { onProgress } = sender()
    onProgress(1000, {})
    onProgress(1010, { offset: 100 })
    for (const now of [2000, 9000, 90_000])
      expect(onProgress(now, { offset: 100, confirmedRound: 1010 })).toEqual([])
  })

  it("closes when the peer has had time to write the chunks, and continues from the peer's offset", () => {
    const { onProgress } = sender()
    onProgress(1000, {})
    onProgress(1010, { offset: 100 })
    const overtaken = { offset: 100, confirmedRound: 1011 }
    expect([3000, 3500, 3501, 9000].map((now) => onProgress(now, overtaken))).toEqual([[], [], [100], []])
    expect(onProgress(9010, { offset: 200 })).toHaveLength(16)
  })

  it("closes at once when the connection breaks", () => {
    const { onProgress } = sender()
    onProgress(1000, {})
    onProgress(1010, { offset: 100 })
    expect(onProgress(1020, { offset: 100, isLost: true })).toEqual([100])
  })

  it("begins again when the peer has lost the received part", () => {
    const { onProgress } = sender()
    onProgress(1000, {})
    onProgress(1010, { offset: 100, confirmedRound: 1010 })
    onProgress(1020, { offset: 600, confirmedRound: 1020 })
    expect(onProgress(1030, { offset: 0, confirmedRound: 1030 })).toEqual([0])
    expect(onProgress(1040, { offset: 100, confirmedRound: 1040 })).toHaveLength(16)
  })

  it("sends an empty snapshot as one empty chunk, and repeats it when the peer answers", () => {
    const { onProgress } = sender({ ...terms, sizeBytes: 0 })
    expect(onProgress(1000, {})).toEqual([0])
    expect(onProgress(2000, {})).toEqual([])
    expect(onProgress(4000, { confirmedRound: 4000 })).toEqual([])
    expect(onProgress(4100, { confirmedRound: 4000 })).toEqual([0])
  })

  it("sends nothing after the end of the snapshot", () => {
    const { onProgress } = sender()
    onProgress(1000, {})
    expect(onProgress(1010, { offset: 9800, confirmedRound: 1010 })).toEqual([9800, 9900])
    expect(onProgress(1020, { offset: 10_000, confirmedRound: 1020 })).toEqual([])
  })
})
