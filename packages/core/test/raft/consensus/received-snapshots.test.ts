/**
 * Tests what a node does with a leader's snapshot: with each chunk, with the complete snapshot, and with
 * appends that overlap it. The steps in the titles are those of figure 13 in the paper.
 *
 * Each test drives the real consensus rules of one node, n1, by hand (see `Harness.ts`). The rules don't
 * store chunks themselves, but ask for that with the action `KeepSnapshotChunk`. `receivesSnapshot` tells
 * them that a whole snapshot is durable.
 *
 * - A snapshot of n2 that ends at index 5 has the id "n2-5".
 * - A log is written as the list of its entries' terms. It begins after its _base_, the last compacted entry.
 * - After `withSlowDisk`, writes stay unfinished. `persists()` finishes all, and `persists(1)` only the
 *   oldest.
 * - `storedBase` and `storedLog` are what would survive a crash.
 */
import { describe, expect, it } from "vitest"
import * as Snapshotting from "../../../src/internal/raft/consensus/Snapshotting.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Subject } from "../../support/consensus/Harness.ts"
import { candidate, follower, followerOf, leader } from "../../support/consensus/Harness.ts"
import { committedFollower } from "../../support/consensus/Snapshots.ts"

/** The kinds of the messages that the last event has made the node send. */
const sentTags = (node: Subject) => node.sent.map(([, message]) => message._tag)

const logAndCommitOf = ({ base, log, state }: Subject) => ({ base, log, commitIndex: state.commitIndex })

describe("a chunk of the leader's snapshot (figure 13)", () => {
  /** How many bytes of a snapshot the node has so far. It passes this to `progressReply` after each chunk. */
  const storedBytes = 40

  it("is refused with the current term if it is from an earlier one (step 1)", () => {
    const node = follower({ term: 5, log: [1] })
    node.receives("n2", Build.installSnapshot({ term: 4, last: { index: 3, term: 4 } }))
    expect(node.actionsOf("KeepSnapshotChunk")).toEqual([])
    expect(node.sent).toEqual([["n2", Build.staleTerm(5)]])
  })

  it("makes the receiver follow its sender if it is from a later term", () => {
    const node = follower({ term: 5, log: [1] })
    node.receives("n2", Build.installSnapshot({ term: 6, last: { index: 3, term: 4 } }))
    expect(node.state).toMatchObject({ currentTerm: 6, role: { _tag: "Follower", leader: "n2" } })
    expect(node.actionsOf("KeepSnapshotChunk")).toHaveLength(1)
  })

  it("is stored, and changes neither log nor commit index (steps 2 to 4)", () => {
    const node = followerOf("n2", { term: 5, log: [1] })
    const { log, commitIndex } = node.state
    const chunk = Build.installSnapshot({
      term: 5,
      last: { index: 3, term: 4 },
      sizeBytes: 30,
      offset: 10,
      bytes: 10
    })
    node.receives("n2", chunk)
    expect(node.actionsOf("KeepSnapshotChunk")).toEqual([{ _tag: "KeepSnapshotChunk", from: "n2", chunk }])
    expect(node.state).toMatchObject({ log, commitIndex })
    expect(node.actionsOf("Persist")).toEqual([])
  })

  it("is answered with the offset of the next missing byte, but only if its sender is the current leader", () => {
    const { state } = followerOf("n2", { term: 5, log: [1] })
    const reply = (from: string) => Snapshotting.progressReply(state, Build.id(from), "n2-3", storedBytes)
    expect(reply("n2")).toEqual(Build.installReply({ term: 5, snapshotId: "n2-3", offset: storedBytes }))
    expect(reply("n3")).toBeUndefined()
  })

  it("is not answered in a term that is not on disk yet (figure 2: stable storage before responding)", () => {
    const node = follower({ term: 5, log: [1] }).withSlowDisk()
    node.receives("n2", Build.installSnapshot({ term: 6, last: { index: 3, term: 4 } }))
    const reply = () => Snapshotting.progressReply(node.state, Build.id("n2"), "n2-3", storedBytes)
    expect(reply()).toBeUndefined()
    node.persists()
    expect(reply()).toEqual(Build.installReply({ term: 6, snapshotId: "n2-3", offset: storedBytes }))
  })

  it("postpones the receiver's election", () => {
    const node = followerOf("n2", { term: 5 })
    // Fifty chunks arrive, each 10 ms before the election timeout of 100 ms would be over.
    for (let offset = 0; offset < 500; offset += 10) {
      node
        .waits(90)
        .receives(
          "n2",
          Build.installSnapshot({ term: 5, last: { index: 3, term: 4 }, sizeBytes: 500, offset })
        )
      node.happens({ _tag: "ElectionDue" })
    }
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 5])
  })

  it("makes a candidate of the same term a follower", () => {
    const node = candidate({ term: 5, log: [1] })
    node.receives("n2", Build.installSnapshot({ term: 5, last: { index: 3, term: 4 } }))
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: "n2" })
  })

  it("is not stored if its entries are already committed here, and is answered as installed", () => {
    // `committedFollower` makes a follower of n2 whose whole log is committed.
    const node = committedFollower({ term: 2, log: [1, 1, 2, 2] })
    node.receives(
      "n2",
      Build.installSnapshot({ term: 2, last: { index: 3, term: 2 }, sizeBytes: 500, bytes: 10 })
    )
    expect(node.actionsOf("KeepSnapshotChunk")).toEqual([])
    const installed = { term: 2, snapshotId: "n2-3", offset: 500, match: 3 }
    expect(node.sent).toEqual([["n2", Build.installReply(installed)]])
  })

  it("is not answered as installed while its entries are committed here but not yet on the disk", () => {
    const node = committedFollower({ term: 2, log: [1] }).withSlowDisk()
    node.receives(
      "n2",
      Build.appendEntries({ term: 2, prev: { index: 1, term: 1 }, entries: [2, 2], commit: 3 })
    )
    const chunk = Build.installSnapshot({ term: 2, last: { index: 3, term: 2 } })
    expect(node.receives("n2", chunk).sent).toEqual([])
    node.persists()
    expect(sentTags(node.receives("n2", chunk))).toEqual(["InstallSnapshotReply"])
  })

  it("is not answered as installed until the new term that it has brought is on the disk", () => {
    const node = committedFollower({ term: 2, log: [1, 2] }).withSlowDisk()
    node.receives("n3", Build.installSnapshot({ term: 3, last: { index: 2, term: 2 } }))
    expect(node.sent).toEqual([])
    expect(sentTags(node.persists())).toEqual(["InstallSnapshotReply"])
  })
})

describe("a complete snapshot of a leader (figure 13)", () => {
  it("replaces a shorter log, and restores the state machine (steps 7 and 8)", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 1] })
    node.receivesSnapshot("n2", { index: 5, term: 2 })
    expect(logAndCommitOf(node)).toEqual({ base: { index: 5, term: 2 }, log: [], commitIndex: 5 })
    expect([node.storedBase, node.storedLog]).toEqual([{ index: 5, term: 2 }, []])
    expect(node.actionsOf("Persist")).toMatchObject([
      { truncateFrom: 1, base: { index: 5, term: 2 }, lastIndex: 5 }
    ])
    expect(node.actionsOf("RestoreMachine")).toMatchObject([{ snapshot: { lastIndex: 5 } }])
    expect(node.sent).toEqual([["n2", Build.installReply({ term: 3, snapshotId: "n2-5", match: 5 })]])
  })

  it("replaces a longer log that has a different term at the snapshot's last index (step 7)", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 1, 1, 1, 1] })
    node.receivesSnapshot("n2", { index: 3, term: 2 })
    expect(logAndCommitOf(node)).toEqual({ base: { index: 3, term: 2 }, log: [], commitIndex: 3 })
    expect([node.storedBase, node.storedLog]).toEqual([{ index: 3, term: 2 }, []])
  })

  it("commits its entries at a receiver that has been elected meanwhile, which stays the leader", () => {
    const node = leader({ term: 3, log: [1, 1, 2] })
    node.receivesSnapshot("n2", { index: 2, term: 1 })
    expect([node.role, node.state.commitIndex, node.base]).toEqual(["Leader", 2, { index: 2, term: 1 }])
    expect(node.log).toEqual([2, 3])
  })

  it.each([
    { index: 2, term: 2 },
    { index: 9, term: 2 }
  ])(
    "makes a receiver that has been elected meanwhile step down if its log lacks the last entry, %o",
    (last) => {
      const node = leader({ term: 3, log: [1, 1, 2] })
      node.receivesSnapshot("n2", last)
      expect([node.role, node.state.currentTerm, node.base]).toEqual(["Follower", 3, last])
      expect(node.actionsOf("SteppedDown")).toMatchObject([{ reason: { _tag: "SnapshotConflict" } }])
    }
  )

  it("keeps the later entries of a log that has the snapshot's last entry (step 6)", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 2, 2, 2] })
    node.receivesSnapshot("n2", { index: 3, term: 2 })
    expect(logAndCommitOf(node)).toEqual({ base: { index: 3, term: 2 }, log: [2, 2], commitIndex: 3 })
    expect([node.storedBase, node.storedLog]).toEqual([{ index: 3, term: 2 }, [2, 2]])
    expect(node.actionsOf("Persist")[0]).not.toHaveProperty("truncateFrom")
    expect(node.actionsOf("RestoreMachine")).toHaveLength(1)
  })

  it("changes neither log nor state machine if it ends before the commit index", () => {
    const node = committedFollower({ term: 3, log: [1, 1, 2, 2, 2], commit: 4 })
    const { log, commitIndex } = node.state
    node.receivesSnapshot("n2", { index: 3, term: 2 })
    expect(node.state).toMatchObject({ log, commitIndex })
    expect([node.actionsOf("Persist"), node.actionsOf("RestoreMachine")]).toEqual([[], []])
  })

  it("changes neither log nor state machine if it ends at the commit index", () => {
    const node = committedFollower({ term: 3, log: [1, 1, 3] })
    const { log } = node.state
    expect(node.receivesSnapshot("n2", { index: 3, term: 3 }).state).toMatchObject({
      log,
      snapshot: { lastIndex: 3 }
    })
    expect(node.actions).toEqual([])
  })

  it("is ignored if the receiver already has a newer snapshot", () => {
    const node = followerOf("n2", { term: 3, log: [1] })
    node.receivesSnapshot("n2", { index: 8, term: 2 })
    const before = node.state
    expect(node.receivesSnapshot("n2", { index: 5, term: 2 }).state).toBe(before)
    expect(node.actions).toEqual([])
  })

  it.each([
    { first: 5, second: 8 },
    { first: 8, second: 5 }
  ])(
    "may arrive while another one is being installed, and the newer one wins: index $first, then $second",
    ({ first, second }) => {
      const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
      node.receivesSnapshot("n2", { index: first, term: 2 })
      node.receivesSnapshot("n2", { index: second, term: 2 })
      node.persists()
      expect(logAndCommitOf(node)).toEqual({ base: { index: 8, term: 2 }, log: [], commitIndex: 8 })
      expect(node.storedBase).toEqual({ index: 8, term: 2 })
      expect(node.sent.at(-1)).toEqual(["n2", Build.installReply({ term: 3, snapshotId: "n2-8", match: 8 })])
    }
  )

  it("is acknowledged only after the compacted log is on the disk", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
    expect(node.receivesSnapshot("n2", { index: 5, term: 2 }).sent).toEqual([])
    expect(sentTags(node.persists())).toEqual(["InstallSnapshotReply"])
  })

  it("does not make the unwritten entries after it count as durable", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
    // The write of entries 3 to 5 is still in progress when a snapshot up to entry 4 is complete.
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 2, term: 1 }, entries: [1, 1, 3] }))
    node.receivesSnapshot("n2", { index: 4, term: 1 })
    expect([node.log, node.state.durability.durableIndex]).toEqual([[3], 4])
    node.persists(1)
    expect(node.state.durability.durableIndex).toBe(5)
  })

  it("lowers the durable index if it replaces durable entries, so that new ones are not acknowledged too early", () => {
    const node = followerOf("n2", { term: 5, log: [1, 1, 1, 1, 1] })
    node.receivesSnapshot("n2", { index: 3, term: 4 })
    expect([node.base, node.log, node.state.durability.durableIndex]).toEqual([{ index: 3, term: 4 }, [], 3])

    // The old log was durable up to index 5. The new entries 4 and 5 are not, so a heartbeat is answered with
    // index 3.
    node.withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 5, prev: { index: 3, term: 4 }, entries: [5, 5] }))
    node.receives("n2", Build.appendEntries({ term: 5, prev: { index: 5, term: 5 } }))
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 5, match: 3, applied: 3 })]])
    node.persists()
    expect(node.state.durability.durableIndex).toBe(5)
  })

  it("keeps a write to the log that it has replaced from raising the durable index", () => {
    const node = followerOf("n2", { term: 3, log: [1] }).withSlowDisk()
    // The write of entries 2 to 6 ends only after the snapshot has discarded them.
    node.receives(
      "n2",
      Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [1, 1, 1, 1, 1] })
    )
    node.receivesSnapshot("n2", { index: 3, term: 2 })
    node.persists(1)
    expect(node.state.durability.durableIndex).toBe(3)
  })

  it("brings the membership of its last entry into force", () => {
    const membership = Build.membership({ voters: 5 })
    const node = followerOf("n2", { term: 3 })
    node.receivesSnapshot("n2", { index: 5, term: 2 }, { membership })
    expect(node.state.membership).toEqual(membership)
  })

  it("lets the follower append and commit the entries that come after it", () => {
    const node = followerOf("n2", { term: 3, log: [1] })
    node.receivesSnapshot("n2", { index: 5, term: 2 })
    node.receives(
      "n2",
      Build.appendEntries({ term: 3, prev: { index: 5, term: 2 }, entries: [2, 3], commit: 7 })
    )
    expect([node.log, node.state.commitIndex]).toEqual([[2, 3], 7])
  })

  it("counts like its last entry when a voter compares logs (section 5.4.1)", () => {
    const node = followerOf("n2", { term: 3, log: [1] })
    node.receivesSnapshot("n2", { index: 5, term: 2 })
    /**
     * Whether each reply grants the vote to a candidate whose log ends with `last`. The wait is needed
     * because a node that has just heard from its leader grants no vote.
     */
    const grants = (last: Build.IndexAndTerm) => {
      node.waits(1000).receives("n3", Build.requestVote({ term: node.state.currentTerm + 1, last }))
      return node.sent.map(([, message]) => message._tag === "RequestVoteReply" && message.granted)
    }
    expect(grants({ index: 4, term: 2 })).toEqual([false])
    expect(grants({ index: 9, term: 1 })).toEqual([false])
    expect(grants({ index: 5, term: 2 })).toEqual([true])
  })
})

describe("appends to a log that begins after a snapshot", () => {
  /** The snapshot covers entries 1 to 3, and the log has only entry 4. All are of term 1. */
  const given = { term: 3, snapshot: { index: 3, term: 1 }, log: [1] }

  it("add only the entries that are neither in the snapshot nor in the log", () => {
    const node = follower(given)
    // The append has entries 2 to 5, of which only the last is new.
    node.receives(
      "n2",
      Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [1, 1, 1, 2], commit: 5 })
    )
    expect([node.log, node.state.commitIndex]).toEqual([[1, 2], 5])
    expect(node.sent).toContainEqual(["n2", Build.accepted({ term: 3, match: 5, applied: 3 })])
  })

  it("are acknowledged up to the end of the snapshot even if they end before it, because it is committed", () => {
    const node = follower(given)
    for (const prev of [Build.beforeFirstEntry, { index: 1, term: 1 }, { index: 2, term: 1 }]) {
      node.receives("n2", Build.appendEntries({ term: 3, prev }))
      expect(node.sent).toEqual([["n2", Build.accepted({ term: 3, match: 3, applied: 3 })]])
    }
  })

  it("are dropped if they contradict the last entry of the snapshot, which is committed", () => {
    const node = follower(given).receives(
      "n2",
      Build.appendEntries({ term: 3, prev: { index: 3, term: 2 }, entries: [3] })
    )
    expect(node.actionsOf("MessageDropped")).toMatchObject([{ reason: "Contradicted" }])
    expect([node.sent, node.log]).toEqual([[], [1]])
  })

  it("remove only conflicting entries after the snapshot", () => {
    const node = follower({ ...given, log: [1, 1, 1] })
    // The log has entries 4 to 6. The append has entries 3 to 5, and differs at index 5.
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 2, term: 1 }, entries: [1, 1, 2] }))
    expect([node.base, node.log]).toEqual([{ index: 3, term: 1 }, [1, 2]])
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 5 }])
  })

  it("are rejected with a conflict index after the snapshot, even if the conflicting term begins inside it", () => {
    const node = follower({ term: 4, snapshot: { index: 3, term: 2 }, log: [2, 2] })
    node.receives("n2", Build.appendEntries({ term: 4, prev: { index: 5, term: 3 } }))
    expect(node.sent).toEqual([["n2", Build.rejected({ term: 4, prev: 5, conflict: { index: 4, term: 2 } })]])
  })
})
