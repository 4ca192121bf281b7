/** What a follower does with the snapshots of a leader (paper, figure 13), and with its log. */
import { describe, expect, it } from "vitest"
import * as Snapshotting from "../../../src/internal/raft/consensus/Snapshotting.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Subject } from "../../support/consensus/Harness.ts"
import { candidate, follower, followerOf, leader } from "../../support/consensus/Harness.ts"
import { at, committed } from "../../support/consensus/Snapshots.ts"

const sentTags = (node: Subject) => node.sent.map(([, message]) => message._tag)

describe("a chunk of the leader's snapshot (figure 13)", () => {
  it("of an earlier term is refused with the current term (step 1)", () => {
    const node = follower({ term: 5, log: [1] })
    node.receives("n2", Build.installSnapshot({ term: 4, last: at(3, 4) }))
    expect(node.actionsOf("KeepSnapshotChunk")).toEqual([])
    expect(node.sent).toEqual([["n2", Build.staleTerm(5)]])
  })

  it("of a later term makes its sender the leader of that term", () => {
    const node = follower({ term: 5, log: [1] })
    node.receives("n2", Build.installSnapshot({ term: 6, last: at(3, 4) }))
    expect(node.state).toMatchObject({ currentTerm: 6, role: { _tag: "Follower", leader: "n2" } })
    expect(node.actionsOf("KeepSnapshotChunk")).toHaveLength(1)
  })

  it("is stored, and changes neither log nor commit index (steps 2 to 4)", () => {
    const node = followerOf("n2", { term: 5, log: [1] })
    const { log, commitIndex } = node.state
    const chunk = Build.installSnapshot({ term: 5, last: at(3, 4), sizeBytes: 30, offset: 10, bytes: 10 })
    node.receives("n2", chunk)
    expect(node.actionsOf("KeepSnapshotChunk")).toEqual([{ _tag: "KeepSnapshotChunk", from: "n2", chunk }])
    expect(node.state).toMatchObject({ log, commitIndex })
    expect(node.actionsOf("Persist")).toEqual([])
  })

  it("is answered with the next missing byte, only to the leader of the term", () => {
    const { state } = followerOf("n2", { term: 5, log: [1] })
    const reply = (from: string) => Snapshotting.progressReply(state, Build.id(from), "n2-3", 40)
    expect(reply("n2")).toEqual(Build.installReply({ term: 5, snapshotId: "n2-3", offset: 40 }))
    expect(reply("n3")).toBeUndefined()
  })

  it("is not answered in a term that is not on disk yet (figure 2: stable storage before responding)", () => {
    const node = follower({ term: 5, log: [1] }).withSlowDisk()
    node.receives("n2", Build.installSnapshot({ term: 6, last: at(3, 4) }))
    const reply = () => Snapshotting.progressReply(node.state, Build.id("n2"), "n2-3", 40)
    expect(reply()).toBeUndefined()
    node.persists()
    expect(reply()).toEqual(Build.installReply({ term: 6, snapshotId: "n2-3", offset: 40 }))
  })

  it("postpones the receiver's election", () => {
    const node = followerOf("n2", { term: 5 })
    for (let offset = 0; offset < 500; offset += 10) {
      node
        .waits(90)
        .receives("n2", Build.installSnapshot({ term: 5, last: at(3, 4), sizeBytes: 500, offset }))
      node.happens({ _tag: "ElectionDue" })
    }
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 5])
  })

  it("makes a candidate of the same term a follower", () => {
    const node = candidate({ term: 5, log: [1] })
    node.receives("n2", Build.installSnapshot({ term: 5, last: at(3, 4) }))
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: "n2" })
  })

  it("is not stored if its entries are already committed here, and is answered as installed", () => {
    const node = committed({ term: 2, log: [1, 1, 2, 2] })
    node.receives("n2", Build.installSnapshot({ term: 2, last: at(3, 2), sizeBytes: 500, bytes: 10 }))
    expect(node.actionsOf("KeepSnapshotChunk")).toEqual([])
    const news = { term: 2, snapshotId: "n2-3", offset: 500, match: 3 }
    expect(node.sent).toEqual([["n2", Build.installReply(news)]])
  })

  it("is answered as installed only if those committed entries are on the disk", () => {
    const node = committed({ term: 2, log: [1] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 1), entries: [2, 2], commit: 3 }))
    const chunk = Build.installSnapshot({ term: 2, last: at(3, 2) })
    expect(node.receives("n2", chunk).sent).toEqual([])
    node.persists()
    expect(sentTags(node.receives("n2", chunk))).toEqual(["InstallSnapshotReply"])
  })

  it("of a new term is answered only when that term is on disk", () => {
    const node = committed({ term: 2, log: [1, 2] }).withSlowDisk()
    node.receives("n3", Build.installSnapshot({ term: 3, last: at(2, 2) }))
    expect(node.sent).toEqual([])
    expect(sentTags(node.persists())).toEqual(["InstallSnapshotReply"])
  })
})

describe("a complete snapshot of a leader (figure 13)", () => {
  it("replaces a shorter log and the state of the machine (steps 7 and 8)", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 1] }).hasReceived("n2", at(5, 2))
    expect([node.base, node.log, node.state.commitIndex]).toEqual([at(5, 2), [], 5])
    expect([node.storedBase, node.storedLog]).toEqual([at(5, 2), []])
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 1, base: at(5, 2), lastIndex: 5 }])
    expect(node.actionsOf("RestoreMachine")).toMatchObject([{ snapshot: { lastIndex: 5 } }])
    expect(node.sent).toEqual([["n2", Build.installReply({ term: 3, snapshotId: "n2-5", match: 5 })]])
  })

  it("replaces a longer log that has another entry at its last index (step 7)", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 1, 1, 1, 1] }).hasReceived("n2", at(3, 2))
    expect([node.base, node.log, node.state.commitIndex]).toEqual([at(3, 2), [], 3])
    expect([node.storedBase, node.storedLog]).toEqual([at(3, 2), []])
  })

  it("that ends after the receiver was elected commits its entries, and leaves it the leader", () => {
    const node = leader({ term: 3, log: [1, 1, 2] }).hasReceived("n2", at(2, 1))
    expect([node.role, node.state.commitIndex, node.base]).toEqual(["Leader", 2, at(2, 1)])
    expect(node.log).toEqual([2, 3])
  })

  it.each([at(2, 2), at(9, 2)])(
    "that contradicts the log of a receiver that was elected ends its leadership: %o",
    (last) => {
      const node = leader({ term: 3, log: [1, 1, 2] }).hasReceived("n2", last)
      expect([node.role, node.state.currentTerm, node.base]).toEqual(["Follower", 3, last])
      expect(node.actionsOf("SteppedDown")).toMatchObject([{ reason: { _tag: "SnapshotConflict" } }])
    }
  )

  it("keeps the entries after one with the same index and term (step 6)", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 2, 2, 2] }).hasReceived("n2", at(3, 2))
    expect([node.base, node.log, node.state.commitIndex]).toEqual([at(3, 2), [2, 2], 3])
    expect([node.storedBase, node.storedLog]).toEqual([at(3, 2), [2, 2]])
    expect(node.actionsOf("Persist")[0]).not.toHaveProperty("truncateFrom")
    expect(node.actionsOf("RestoreMachine")).toHaveLength(1)
  })

  it("removes no committed entries if it is older", () => {
    const node = committed({ term: 3, log: [1, 1, 2, 2, 2], commit: 4 })
    const { log, commitIndex } = node.state
    node.hasReceived("n2", at(3, 2))
    expect(node.state).toMatchObject({ log, commitIndex })
    expect([node.actionsOf("Persist"), node.actionsOf("RestoreMachine")]).toEqual([[], []])
  })

  it("that ends at the commit index changes neither log nor state machine", () => {
    const node = committed({ term: 3, log: [1, 1, 3] })
    const { log } = node.state
    expect(node.hasReceived("n2", at(3, 3)).state).toMatchObject({ log, snapshot: { lastIndex: 3 } })
    expect(node.actions).toEqual([])
  })

  it("that ends before the last one changes nothing", () => {
    const node = followerOf("n2", { term: 3, log: [1] }).hasReceived("n2", at(8, 2))
    const before = node.state
    expect(node.hasReceived("n2", at(5, 2)).state).toBe(before)
    expect(node.actions).toEqual([])
  })

  it("may arrive shortly before or after another one", () => {
    for (const order of [
      [5, 8],
      [8, 5]
    ] as const) {
      const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
      for (const lastIndex of order) node.hasReceived("n2", at(lastIndex, 2))
      node.persists()
      expect([node.base, node.log, node.state.commitIndex]).toEqual([at(8, 2), [], 8])
      expect(node.storedBase).toEqual(at(8, 2))
      expect(node.sent.at(-1)).toEqual(["n2", Build.installReply({ term: 3, snapshotId: "n2-8", match: 8 })])
    }
  })

  it("is acknowledged only after the compacted log is on the disk", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
    expect(node.hasReceived("n2", at(5, 2)).sent).toEqual([])
    expect(sentTags(node.persists())).toEqual(["InstallSnapshotReply"])
  })

  it("does not make the entries after it durable", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(2, 1), entries: [1, 1, 3] }))
    node.hasReceived("n2", at(4, 1))
    expect([node.log, node.state.durability.durableIndex]).toEqual([[3], 4])
    node.persists(1)
    expect(node.state.durability.durableIndex).toBe(5)
  })

  it("that replaces durable entries lowers the durable index, so that new entries are not acknowledged too early", () => {
    const node = followerOf("n2", { term: 5, log: [1, 1, 1, 1, 1] }).hasReceived("n2", at(3, 4))
    expect([node.base, node.log, node.state.durability.durableIndex]).toEqual([at(3, 4), [], 3])
    node.withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 5, prev: at(3, 4), entries: [5, 5] }))
    node.receives("n2", Build.appendEntries({ term: 5, prev: at(5, 5) }))
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 5, match: 3, applied: 3 })]])
    node.persists()
    expect(node.state.durability.durableIndex).toBe(5)
  })

  it("that replaces the log ignores the completion of earlier writes to the old log", () => {
    const node = followerOf("n2", { term: 3, log: [1] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [1, 1, 1, 1, 1] }))
    node.hasReceived("n2", at(3, 2))
    node.persists(1)
    expect(node.state.durability.durableIndex).toBe(3)
  })

  it("brings the membership of its last entry into force", () => {
    const membership = Build.membership({ voters: 5 })
    const node = followerOf("n2", { term: 3 }).hasReceived("n2", at(5, 2), { membership })
    expect(node.state.membership).toEqual(membership)
  })

  it("is followed by the leader's next entries", () => {
    const node = followerOf("n2", { term: 3, log: [1] }).hasReceived("n2", at(5, 2))
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(5, 2), entries: [2, 3], commit: 7 }))
    expect([node.log, node.state.commitIndex]).toEqual([[2, 3], 7])
  })

  it("counts like its last entry when a voter compares logs (section 5.4.1)", () => {
    const node = followerOf("n2", { term: 3, log: [1] }).hasReceived("n2", at(5, 2))
    const grants = (last: Build.Place) => {
      node.waits(1000).receives("n3", Build.requestVote({ term: node.state.currentTerm + 1, last }))
      return node.sent.map(([, message]) => message._tag === "RequestVoteReply" && message.granted)
    }
    expect([grants(at(4, 2)), grants(at(9, 1)), grants(at(5, 2))]).toEqual([[false], [false], [true]])
  })
})

describe("appends that start before the beginning of the log", () => {
  const given = { term: 3, snapshot: at(3, 1), log: [1] }

  it("add only the entries that are neither in the snapshot nor in the log", () => {
    const node = follower(given)
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [1, 1, 1, 2], commit: 5 }))
    expect([node.log, node.state.commitIndex]).toEqual([[1, 2], 5])
    expect(node.sent).toContainEqual(["n2", Build.accepted({ term: 3, match: 5, applied: 3 })])
  })

  it("match at least up to the beginning of the log, because the snapshot is committed", () => {
    const node = follower(given)
    for (const prev of [Build.start, at(1, 1), at(2, 1)]) {
      node.receives("n2", Build.appendEntries({ term: 3, prev }))
      expect(node.sent).toEqual([["n2", Build.accepted({ term: 3, match: 3, applied: 3 })]])
    }
  })

  it("are dropped if they contradict the last entry of the snapshot, which is committed", () => {
    const node = follower(given).receives(
      "n2",
      Build.appendEntries({ term: 3, prev: at(3, 2), entries: [3] })
    )
    expect(node.actionsOf("MessageDropped")).toMatchObject([{ reason: "Contradicted" }])
    expect([node.sent, node.log]).toEqual([[], [1]])
  })

  it("remove only conflicting entries after the snapshot", () => {
    const node = follower({ ...given, log: [1, 1, 1] })
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(2, 1), entries: [1, 1, 2] }))
    expect([node.base, node.log]).toEqual([at(3, 1), [1, 2]])
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 5 }])
  })

  it("are rejected with a conflict index that is in the log", () => {
    const node = follower({ term: 4, snapshot: at(3, 2), log: [2, 2] })
    node.receives("n2", Build.appendEntries({ term: 4, prev: at(5, 3) }))
    expect(node.sent).toEqual([["n2", Build.rejected({ term: 4, prev: 5, conflict: at(4, 2) })]])
  })
})
