/**
 * How much of its log a node removes after a snapshot (paper, section 7). The tests of snapshots cover the
 * window for followers that are slightly behind.
 */
import { describe, expect, it } from "vitest"
import type { ResolvedConfig } from "../../../src/internal/raft/model/ResolvedConfig.ts"
import * as Compaction from "../../../src/internal/raft/consensus/Compaction.ts"
import * as Progress from "../../../src/internal/raft/consensus/Progress.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import * as Build from "../../support/consensus/Build.ts"
import { index, leader, type Subject, term } from "../../support/consensus/Harness.ts"

const at = (index: number, term: number): Build.Place => ({ index, term })

const noWindow = { snapshotTrailingEntries: 0, snapshotTrailingBytes: 0 }

/**
 * The leader of term 3, with a snapshot at 5, the entries 6 and 7 and its no-op 8. n3 has acknowledged all of
 * them, so they are committed. n2 has only the entries before `firstMissing`.
 */
const leading = (firstMissing = 2): Subject => {
  const node = leader({ term: 3, snapshot: at(5, 1), log: [2, 2], config: noWindow })
  node.replicatesTo("n2")
  node.receives("n2", Build.rejected({ term: 3, prev: 7, conflict: at(firstMissing, 0) }))
  node.replicatesTo("n3")
  return node.receives("n3", Build.accepted({ term: 3, match: 8 }))
}

const previous = Build.snapshot(at(5, 1))

/** n2 has received `offset` bytes of the snapshot at 5. */
const sending = (offset = 40): Subject =>
  leading().receives("n2", Build.installReply({ term: 3, snapshotId: previous.id, offset }))

/** n2 has installed the snapshot at 5. */
const installed = (): Subject =>
  sending().receives("n2", Build.installReply({ term: 3, snapshotId: previous.id, match: 5 }))

describe("a leader that takes a new snapshot", () => {
  it("keeps the entries after the previous snapshot while a follower receives that snapshot", () => {
    const node = sending().hasTaken(at(8, 3))
    expect([node.base, node.log]).toEqual([at(5, 1), [2, 2, 3]])
    node.receives("n2", Build.installReply({ term: 3, snapshotId: previous.id, match: 5 }))
    expect(node.needsSnapshot("n2")).toBe(false)
    expect(node.replicatesTo("n2")).toMatchObject([{ prevLogIndex: 5 }])
  })

  it("keeps the entries after the previous snapshot while a follower has not answered to it yet", () => {
    expect(leading().hasTaken(at(8, 3)).base).toEqual(at(5, 1))
    expect(leading(5).hasTaken(at(8, 3)).base).toEqual(at(5, 1))
  })

  it("keeps the entries that a follower has not acknowledged yet since it installed a snapshot", () => {
    expect(installed().hasTaken(at(8, 3)).base).toEqual(at(5, 1))
    const node = installed()
    node.replicatesTo("n2")
    expect(node.receives("n2", Build.accepted({ term: 3, match: 6 })).hasTaken(at(8, 3)).base.index).toBe(6)
  })

  it("keeps the entries after the previous snapshot also while a follower receives an older one", () => {
    const node = leading().receives("n2", Build.installReply({ term: 3, snapshotId: "n3-4", offset: 40 }))
    expect(node.hasTaken(at(8, 3)).base).toEqual(at(5, 1))
  })

  it("keeps no entries for a follower that has the whole log, or that needs no snapshot", () => {
    const done = installed()
    done.replicatesTo("n2")
    done.receives("n2", Build.accepted({ term: 3, match: 8 }))
    const near = leader({ term: 3, snapshot: at(5, 1), log: [2, 2], config: noWindow })
    near.replicatesTo("n3")
    near.receives("n3", Build.accepted({ term: 3, match: 8 }))
    near.receives("n2", Build.rejected({ term: 3, prev: 7, conflict: at(6, 0) }))
    expect([done, near].map((node) => node.hasTaken(at(8, 3)).base.index)).toEqual([8, 8])
  })

  it("keeps no entries for a follower that is silent for an election timeout, or disconnected", () => {
    const silent = sending()
      .waits(100)
      .receives("n3", Build.accepted({ term: 3, match: 8 }))
    const lost = sending().happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect([silent, lost].map((node) => node.hasTaken(at(8, 3)).base.index)).toEqual([8, 8])
  })

  it("keeps no entries from before the previous snapshot, so that the log stays bounded", () => {
    const node = sending().hasTaken(at(8, 3)).proposes("a", "b")
    node.replicatesTo("n3")
    node.receives("n3", Build.accepted({ term: 3, match: 10 }))
    node.receives("n2", Build.installReply({ term: 3, snapshotId: previous.id, offset: 50 }))
    expect(node.hasTaken(at(10, 3)).base.index).toBe(index(8))
  })
})

describe("if snapshots are closer together than the length of the largest window", () => {
  /** Of 400 KiB each, of term 1. */
  const entryBytes = 400 * 1024
  const payload = new Uint8Array(entryBytes - LogEntry.entryHeaderBytes)
  const last = 20
  /** There are writes: an entry follows those that the snapshot covers. */
  const log = RaftLog.fromBlocks(
    Array.from({ length: last + 1 }, (_, before) =>
      LogEntry.encodeBlock([{ kind: "Command", payload }], {
        firstIndex: index(before + 1),
        term: term(1),
        timestampMillis: 0
      })
    )
  )
  const readings = { nowMillis: 50, wallMillis: 50, jitter: 0 }
  const snapshots = { previous: Build.snapshot(at(18, 1)), snapshot: Build.snapshot(at(last, 1)) }

  /**
   * The last index that is dropped if the largest window has eight entries and n2 has this progress. n3 has
   * the whole log.
   */
  const dropped = (
    n2: Partial<Progress.Progress>,
    config: Partial<ResolvedConfig> = {},
    current = log
  ): number => {
    const { state } = leader({
      term: 1,
      config: { snapshotTrailingBytes: 8 * entryBytes, snapshotTrailingEntries: 1000, ...config }
    })
    if (state.role._tag !== "Leader") throw new Error("n1 does not lead")
    const known = Progress.initial({ nextIndex: index(last + 1), nowMillis: 0 })
    const progress = state.role.progress
      .with(Build.id("n2"), { ...known, ...n2 })
      .with(Build.id("n3"), { ...known, mode: "Replicate", matchIndex: index(last) })
    return Compaction.lastToDrop(
      { ...state, log: current, role: { ...state.role, progress } },
      snapshots,
      readings
    )
  }
  const sent = (matchIndex: number): Partial<Progress.Progress> => ({
    mode: "Replicate",
    matchIndex: index(matchIndex)
  })
  const snapshotTransfer = { snapshotId: "n1-11-0", offset: 40 }

  it("a quarter of the covered entries stays, whether n2 has the whole log or nothing", () => {
    expect(dropped(sent(last))).toBe(15)
    expect(dropped(sent(0))).toBe(15)
  })

  it("the entries that an answering follower lacks stay, as far back as the largest window", () => {
    expect([14, 13, 12, 11].map((match) => dropped(sent(match)))).toEqual([14, 13, 12, 15])
    expect(dropped(sent(13), { snapshotTrailingEntries: 7 })).toBe(13)
    expect(dropped(sent(13), { snapshotTrailingEntries: 6 })).toBe(15)
  })

  it("while a follower receives a snapshot, the bytes of the largest window stay, whichever snapshot it is", () => {
    expect(dropped({ snapshotTransfer })).toBe(12)
    expect(dropped({ snapshotTransfer, matchIndex: index(11) })).toBe(12)
    expect(dropped({ snapshotTransfer, matchIndex: index(14) })).toBe(14)
    expect(dropped({ snapshotTransfer }, { snapshotTrailingEntries: 0 })).toBe(12)
    expect(dropped({ snapshotTransfer }, { snapshotTrailingBytes: 0 })).toBe(18)
  })

  it("as much stays as a large state has, on disk or in memory, up to the largest window, also without writes", () => {
    const { state } = leader({ term: 1, config: { snapshotTrailingBytes: 8 * entryBytes } })
    const atRest = { ...state, log: RaftLog.truncateFrom(log, index(last + 1)) }
    const droppedWith = (entries: number) => {
      const snapshot = { ...snapshots.snapshot, onDiskBytes: entries * entryBytes }
      return Compaction.lastToDrop(atRest, { ...snapshots, snapshot }, readings)
    }
    expect([0, 7, 100].map(droppedWith)).toEqual([15, 13, 12])
    const droppedInMemory = (entries: number) =>
      Compaction.lastToDrop(atRest, { ...snapshots, sizeBytes: entries * entryBytes }, readings)
    expect([7, 100].map(droppedInMemory)).toEqual([13, 12])
  })

  it("no additional entries stay for a peer that is silent or disconnected", () => {
    const silent = { contactMillis: -100 }
    const lost = { isLost: true }
    const all = [silent, lost].flatMap((how) => [
      dropped({ ...sent(13), ...how }),
      dropped({ snapshotTransfer, ...how })
    ])
    expect(all).toEqual([15, 15, 15, 15])
  })

  it("without writes only the entries that a follower lacks stay, or the window if a follower is silent", () => {
    const covered = RaftLog.truncateFrom(log, index(last + 1))
    const droppedAtRest = (n2: Partial<Progress.Progress>) => dropped(n2, {}, covered)
    expect([last, 13, 0].map((match) => droppedAtRest(sent(match)))).toEqual([last, 13, last])
    expect(droppedAtRest({ ...sent(13), contactMillis: -100 })).toBe(15)
    expect(droppedAtRest({ ...sent(last), isLost: true })).toBe(15)
  })
})
