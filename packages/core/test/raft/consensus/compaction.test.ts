/**
 * Tests `Compaction.lastToDrop`, the pure function that decides how much of the log is removed from memory
 * after a snapshot (paper, section 7).
 *
 * The last entries that the snapshot covers, the _window_, stay in memory for followers that are a little
 * behind. Within the configured limits, the window is a quarter of the covered bytes, or the size of the
 * state if that is larger. The writes count as _stopped_ if the log has no entry after the snapshot.
 */
import { expect, it } from "vitest"
import * as Compaction from "../../../src/internal/raft/consensus/Compaction.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, leader, term } from "../../support/consensus/Harness.ts"
import { at } from "../../support/consensus/Snapshots.ts"

/** Large enough that the windows in these tests exceed the smallest window, which is 512 KiB. */
const entryBytes = 400 * 1024
/** The configured limit, `snapshotTrailingBytes`, in entries of that size. */
const maxWindowEntries = 8

/** The snapshot of most tests. A quarter of the entries that it covers is 5. */
const snapshotAt20 = Build.snapshot(at(20, 1))

/** A log of `length` entries, each of which takes `bytes`, including its header. */
const logOf = (length: number, bytes = entryBytes) => {
  const entry = { kind: "Command", payload: new Uint8Array(bytes - LogEntry.entryHeaderBytes) } as const
  const place = { firstIndex: index(1), term: term(1), timestampMillis: 0 }
  return RaftLog.fromBlocks([
    LogEntry.encodeBlock(
      Array.from({ length }, () => entry),
      place
    )
  ])
}

/** The last index that a leader drops. Its peers have acknowledged nothing, which must not matter. */
const lastDropped = (log: RaftLog.RaftLog, { stateBytes = 0, snapshot = snapshotAt20 } = {}) => {
  const { state } = leader({ term: 1, config: { snapshotTrailingBytes: maxWindowEntries * entryBytes } })
  return Compaction.lastToDrop({ ...state, log }, { _tag: "SnapshotTaken", snapshot, stateBytes })
}

it("with a small state, a quarter of the covered entries stay", () => {
  expect(lastDropped(logOf(21))).toBe(20 - 5)
})

it("with a small state, no entries stay if the writes have stopped", () => {
  expect(lastDropped(logOf(20))).toBe(20)
})

it("with a large state, the window grows to the state's size, up to the limit, even if the writes have stopped", () => {
  // A state of two entries is smaller than a quarter of the covered entries, so the quarter stays.
  expect(lastDropped(logOf(20), { stateBytes: 2 * entryBytes })).toBe(20 - 5)
  expect(lastDropped(logOf(20), { stateBytes: 7 * entryBytes })).toBe(20 - 7)
  expect(lastDropped(logOf(20), { stateBytes: 100 * entryBytes })).toBe(20 - maxWindowEntries)
})

it("at most 10,000 entries stay, however small they are", () => {
  // With 32 bytes each, all these entries would fit into the smallest window.
  const snapshot = Build.snapshot(at(12_000, 1))
  expect(lastDropped(logOf(12_001, 32), { snapshot })).toBe(12_000 - 10_000)
})

it("obsolete entries, which a peer may be unable to apply, are dropped even if they are in the window", () => {
  const snapshot = { ...snapshotAt20, obsoleteIndex: index(18) }
  expect(lastDropped(logOf(21), { snapshot })).toBe(18)
})
