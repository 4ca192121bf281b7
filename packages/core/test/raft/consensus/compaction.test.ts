/** How much of its log a node removes from memory after a snapshot (paper, section 7). */
import { expect, it } from "vitest"
import * as Compaction from "../../../src/internal/raft/consensus/Compaction.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, leader, term } from "../../support/consensus/Harness.ts"
import { at } from "../../support/consensus/Snapshots.ts"

const entryBytes = 400 * 1024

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

/**
 * The last index that a leader drops, although no peer has any entry. The largest window has eight entries.
 */
const dropped = (log: RaftLog.RaftLog, stateBytes: number, snapshot = Build.snapshot(at(20, 1))) => {
  const { state } = leader({ term: 1, config: { snapshotTrailingBytes: 8 * entryBytes } })
  return Compaction.lastToDrop({ ...state, log }, { _tag: "SnapshotTaken", snapshot, stateBytes })
}

it("a small state keeps a quarter of the covered entries, and none if the writes have stopped", () => {
  expect([dropped(logOf(21), 0), dropped(logOf(20), 0)]).toEqual([15, 20])
})

it("a large state keeps as much as its size, up to the largest window, even if the writes have stopped", () => {
  expect([2, 7, 100].map((entries) => dropped(logOf(20), entries * entryBytes))).toEqual([15, 13, 12])
})

it("at most 10,000 entries stay", () => {
  expect(dropped(logOf(12_001, 32), 0, Build.snapshot(at(12_000, 1)))).toBe(2000)
})

it("obsolete entries do not stay", () => {
  expect(dropped(logOf(21), 0, { ...Build.snapshot(at(20, 1)), obsoleteIndex: index(18) })).toBe(18)
})
