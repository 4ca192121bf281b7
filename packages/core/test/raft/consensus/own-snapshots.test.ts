/**
 * Tests how a snapshot replaces the beginning of a node's log (paper, section 7;
 * `raft/consensus/Compaction`), also if the node crashes between storing the snapshot and compacting the
 * log.
 *
 * The last entries that a snapshot covers, the _window_, stay in the log for peers that are slightly behind.
 * The log's _base_ is the entry just before the first one that it still has.
 *
 * The real rules run on the single node n1 of `Harness.ts`, with a simulated disk. A log is written as the
 * list of its entries' terms. `committedFollower(...)` is a follower whose whole log is committed, and which
 * keeps no window unless the test gives it a `config`.
 */
import { describe, expect, it } from "vitest"
import * as Compaction from "../../../src/internal/raft/consensus/Compaction.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, index, term } from "../../support/consensus/Harness.ts"
import { committedFollower, noTrailingEntries } from "../../support/consensus/Snapshots.ts"

const megabyte = 1024 * 1024

/** Settings for a window of this many entries. The limit in bytes is too high to matter. */
const windowOf = (entries: number) => ({ snapshotTrailingEntries: entries, snapshotTrailingBytes: 1_000_000 })

/** Settings for a window of this many bytes. The limit in entries is too high to matter. */
const windowOfBytes = (bytes: number) => ({ snapshotTrailingEntries: 1000, snapshotTrailingBytes: bytes })

/**
 * How many entries the rule of compaction keeps, of the `covered` ones that a new snapshot covers. Each has a
 * payload of a megabyte, because the rule does not shrink a window below half a megabyte.
 */
const keptMegabyteEntries = ({
  covered,
  windowBytes
}: {
  readonly covered: number
  readonly windowBytes: number
}): number => {
  const entry: LogEntry.NewEntry = { kind: "Command", payload: new Uint8Array(megabyte) }
  // One more entry follows the snapshot, because a snapshot of the whole log leaves no window.
  const blocks = Array.from({ length: covered + 1 }, (_, at) =>
    LogEntry.encodeBlock([entry], { firstIndex: index(at + 1), term: term(1), timestampMillis: 0 })
  )
  const log = RaftLog.fromBlocks(blocks)
  const { state } = follower({ term: 1, config: windowOfBytes(windowBytes) })
  const snapshot = Build.snapshot({ index: covered, term: 1 })
  const lastDropped = Compaction.lastToDrop({ ...state, log }, { _tag: "SnapshotTaken", snapshot })
  const keptBytes = RaftLog.bytesBetween(log, LogIndex.plus(lastDropped, 1), snapshot.lastIndex)
  return keptBytes / LogEntry.encodedBytes(megabyte)
}

describe("a node's own snapshot (section 7)", () => {
  it("replaces the entries that it covers, in memory and on the disk", () => {
    const node = committedFollower({ term: 2, log: [1, 1, 2, 2] })
    node.takesSnapshot({ index: 3, term: 2 })
    expect([node.base, node.log]).toEqual([{ index: 3, term: 2 }, [2]])
    expect([node.storedBase, node.storedLog]).toEqual([{ index: 3, term: 2 }, [2]])
    // The write only moves the base. It neither appends nor truncates.
    const [write] = node.actionsOf("Persist")
    expect(write).toMatchObject({ base: { index: 3, term: 2 }, blocks: [], lastIndex: 4 })
    expect(write).not.toHaveProperty("truncateFrom")
  })

  it("changes neither term, vote, role nor commit index, and sends nothing", () => {
    const node = committedFollower({ term: 2, votedFor: "n2", log: [1, 1, 2, 2] })
    const { role, currentTerm, votedFor, commitIndex } = node.state
    node.takesSnapshot({ index: 4, term: 2 })
    expect(node.state).toMatchObject({ role, currentTerm, votedFor, commitIndex })
    expect(node.sent).toEqual([])
  })

  it("may cover the whole log, which then continues after the snapshot", () => {
    const node = committedFollower({ term: 2, log: [1, 2] })
    node.takesSnapshot({ index: 2, term: 2 })
    expect([node.base, node.log, node.state.log.lastTerm]).toEqual([{ index: 2, term: 2 }, [], 2])
    node.receives(
      "n2",
      Build.appendEntries({ term: 2, prev: { index: 2, term: 2 }, entries: [2], commit: 3 })
    )
    expect([node.log, node.state.commitIndex]).toEqual([[2], 3])
    expect(node.sent).toContainEqual(["n2", Build.accepted({ term: 2, match: 3, applied: 2 })])
  })

  it("leaves a window of entries for followers that are slightly behind", () => {
    const config = windowOf(2)
    const node = committedFollower({ term: 2, log: [1, 1, 1, 1, 1, 1], config })
    node.takesSnapshot({ index: 5, term: 1 })
    expect([node.base, node.log]).toEqual([{ index: 3, term: 1 }, [1, 1, 1]])
  })

  it("leaves no more bytes than snapshotTrailingBytes, however few entries that is", () => {
    const log = [1, 1, 1, 1, 1, 1]
    const { state } = committedFollower({ term: 2, log })
    const twoEntriesBytes = RaftLog.bytesBetween(state.log, index(4), index(5))
    /** How many of the five entries that the snapshot covers stay in the log. */
    const keptEntries = (windowBytes: number) => {
      const node = committedFollower({ term: 2, log, config: windowOfBytes(windowBytes) })
      node.takesSnapshot({ index: 5, term: 1 })
      return 5 - node.base.index
    }
    expect(keptEntries(0)).toBe(0)
    expect(keptEntries(twoEntriesBytes - 1)).toBe(1)
    expect(keptEntries(twoEntriesBytes)).toBe(2)
    expect(keptEntries(twoEntriesBytes + 1)).toBe(2)
    expect(keptEntries(1_000_000)).toBe(5)
  })

  it("leaves at most a quarter of the bytes that it covers, even if the window may be larger", () => {
    for (const covered of [4, 12, 20, 32]) {
      expect(keptMegabyteEntries({ covered, windowBytes: 64 * megabyte })).toBe(covered / 4)
    }
    // A smaller configured window still applies. With their headers, only five entries fit in six megabytes.
    expect(keptMegabyteEntries({ covered: 32, windowBytes: 6 * megabyte })).toBe(5)
  })

  it("does not change the log if the window is larger than the remaining log", () => {
    const config = windowOf(3)
    const node = committedFollower({ term: 2, snapshot: { index: 4, term: 1 }, log: [1, 1, 1], config })
    node.takesSnapshot({ index: 6, term: 1 })
    expect([node.base, node.log]).toEqual([{ index: 4, term: 1 }, [1, 1, 1]])
    expect(node.actionsOf("Persist")).toEqual([])
    expect(node.state.snapshot?.lastIndex).toBe(6)
  })

  it("leaves no window if it covers the whole log, which shows that the writes have stopped", () => {
    const config = windowOf(2)
    const node = committedFollower({ term: 2, log: [1, 1, 1, 1], config })
    node.takesSnapshot({ index: 4, term: 1 })
    expect([node.base, node.log]).toEqual([{ index: 4, term: 1 }, []])
  })

  it("changes nothing if it is older than the previous snapshot", () => {
    const node = committedFollower({ term: 2, log: [1, 1, 1, 1] })
    node.takesSnapshot({ index: 3, term: 1 })
    const before = node.state
    node.takesSnapshot({ index: 2, term: 1 })
    expect(node.state).toBe(before)
    expect(node.actions).toEqual([])
  })

  it("makes the node throw if it covers an uncommitted entry", () => {
    const node = committedFollower({ term: 2, log: [1, 1, 1, 1], commit: 2 })
    expect(() => node.takesSnapshot({ index: 3, term: 1 })).toThrow("State Machine Safety")
  })
})

describe("a snapshot from the leader", () => {
  it("has the timestamp of its last entry, from which the node continues when it becomes the leader", () => {
    const node = follower({ term: 1, config: noTrailingEntries })
    node.receivesSnapshot("n2", { index: 3, term: 1 }, { timestampMillis: 5000 })
    node.timesOut()
    node.receives("n2", Build.preVoteReply({ term: 1, requestedTerm: 2, granted: true }))
    node.receives("n2", Build.voteReply({ term: 2, granted: true }))
    expect(node.role).toBe("Leader")
    expect(RaftLog.lastTimestampMillis(node.state.log)).toBe(5000)
  })
})

describe("a restart after a crash between the write of a snapshot and the compaction of the log", () => {
  // After `withSlowDisk`, a write to the log is lost in a crash unless the test has called `persists`. A
  // snapshot is durable at once.
  it("replaces the log if the log ends before the snapshot", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
    node.receivesSnapshot("n2", { index: 5, term: 2 }).crashesAndRestarts()
    expect([node.base, node.log, node.state.commitIndex]).toEqual([{ index: 5, term: 2 }, [], 5])
    node.persists()
    expect([node.storedBase, node.storedLog]).toEqual([{ index: 5, term: 2 }, []])
  })

  it("replaces the log if the log has another entry at the last index of the snapshot", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 1, 1] }).withSlowDisk()
    node.receivesSnapshot("n2", { index: 2, term: 2 }).crashesAndRestarts()
    expect([node.base, node.log]).toEqual([{ index: 2, term: 2 }, []])
  })

  it("keeps the log if the log has the last entry of the snapshot", () => {
    const node = followerOf("n2", { term: 3, log: [1, 2, 2, 2] }).withSlowDisk()
    node.receivesSnapshot("n2", { index: 2, term: 2 }).crashesAndRestarts()
    expect([node.base, node.log, node.state.commitIndex]).toEqual([Build.beforeFirstEntry, [1, 2, 2, 2], 2])
    expect(node.persists().actions).toEqual([])
  })

  it("keeps the window of entries before the node's own snapshot", () => {
    const config = windowOf(2)
    const node = committedFollower({ term: 2, log: [1, 1, 1, 1, 1], config })
      .takesSnapshot({ index: 4, term: 1 })
      .crashesAndRestarts()
    expect([node.base, node.log, node.state.commitIndex]).toEqual([{ index: 2, term: 1 }, [1, 1, 1], 4])
  })

  it("acknowledges the snapshot before the compaction of the log is written, because the snapshot is on the disk", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
    node.receivesSnapshot("n2", { index: 5, term: 2 }).crashesAndRestarts()
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 5, term: 2 } }))
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 3, match: 5, applied: 5 })]])
    expect(node.crashesAndRestarts().state.log.lastIndex).toBe(5)
  })
})
