/**
 * Tests how a leader treats a peer that needs entries that it has compacted (paper, section 7;
 * `raft/consensus/Snapshotting`).
 *
 * The real rules run on the single node n1 of `Harness.ts`, and the test delivers its peers' messages. The
 * rules only note that a peer needs a snapshot, which `needsPageOrSnapshot` shows. The fiber that would then
 * send the chunks does not run here. `at(5, 1)` is the entry with index 5 and term 1.
 */
import { describe, expect, it } from "vitest"
import * as Snapshotting from "../../../src/internal/raft/consensus/Snapshotting.ts"
import type { SnapshotMeta } from "../../../src/internal/raft/model/Snapshot.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Subject } from "../../support/consensus/Harness.ts"
import { follower, leader } from "../../support/consensus/Harness.ts"
import { at, noTrailingEntries } from "../../support/consensus/Snapshots.ts"

describe("a leader whose log no longer has what a peer needs (section 7)", () => {
  /**
   * The leader of term 3. Its snapshot covers the entries up to 5, and its log has 6, 7 and its no-op 8. n2
   * has reported that it lacks all entries from `firstMissing` on.
   */
  const leaderWithN2Missing = (firstMissing: number): Subject => {
    const node = leader({ term: 3, snapshot: at(5, 1), log: [2, 2], config: noTrailingEntries })
    node.takeAppendsTo("n2")
    return node.receives("n2", Build.rejected({ term: 3, prev: 7, conflict: at(firstMissing, 0) }))
  }

  /** That leader, when n2 has only the first entry. */
  const leaderWithN2FarBehind = () => leaderWithN2Missing(2)

  /** The id of that leader's snapshot, which consists of the node's name and the last index. */
  const snapshotId = "n1-5"

  it("decides on a snapshot, and sends no entries", () => {
    const node = leaderWithN2FarBehind()
    expect(node.needsPageOrSnapshot("n2")).toBe(true)
    expect(node.takeAppendsTo("n2")).toEqual([])
  })

  it("sends heartbeats meanwhile at index 0, where all logs match", () => {
    const node = leaderWithN2FarBehind().firesHeartbeatTimer()
    const heartbeat = Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, round: 1, commit: 5 })
    expect(node.takeAppendsTo("n2")).toMatchObject([heartbeat])
    expect(node.takeAppendsTo("n2")).toEqual([])
  })

  it("decides on a snapshot even if the peer lacks only the last compacted entry", () => {
    expect(leaderWithN2Missing(5).needsPageOrSnapshot("n2")).toBe(true)
  })

  it.each([6, 7])(
    "sends entries if the first that the peer lacks is %i, which is in the log",
    (firstMissing) => {
      const node = leaderWithN2Missing(firstMissing)
      expect(node.needsPageOrSnapshot("n2")).toBe(false)
      const [append] = node.takeAppendsTo("n2")
      expect(append).toMatchObject({ _tag: "AppendEntries", prevLogIndex: firstMissing - 1 })
    }
  )

  it("sends entries again if the peer turns out to have a snapshot that reaches as far", () => {
    const node = leaderWithN2FarBehind().firesHeartbeatTimer()
    node.takeAppendsTo("n2")
    node.receives("n2", Build.accepted({ term: 3, match: 5 }))
    expect(node.needsPageOrSnapshot("n2")).toBe(false)
    expect(node.takeAppendsTo("n2")).toMatchObject([{ prevLogIndex: 5 }])
  })

  /** How many bytes of `snapshot` n2 has, or `undefined` if the node has none of it to send to n2. */
  const acknowledgedBytes = (node: Subject, snapshot: SnapshotMeta) =>
    Snapshotting.transferProgressOf(node.state, Build.id("n2"), snapshot)?.offset

  it("tracks how many bytes of which snapshot the peer has, until the peer has installed it", () => {
    const node = leaderWithN2FarBehind()
    const snapshot = Build.snapshot(at(5, 1))
    const otherSnapshot = Build.snapshot(at(5, 1), { by: "n3" })
    expect(acknowledgedBytes(node, snapshot)).toBe(0)

    node.receives("n2", Build.installReply({ term: 3, snapshotId: snapshot.id, offset: 40 }))
    expect(acknowledgedBytes(node, snapshot)).toBe(40)
    expect(acknowledgedBytes(node, otherSnapshot)).toBe(0)

    // A reply with a match index means that the snapshot is installed.
    node.receives("n2", Build.installReply({ term: 3, snapshotId: snapshot.id, match: 5 }))
    expect(acknowledgedBytes(node, snapshot)).toBeUndefined()
    expect(node.needsPageOrSnapshot("n2")).toBe(false)

    // A node that is not the leader tracks no transfers.
    expect(acknowledgedBytes(follower({ term: 3 }), snapshot)).toBeUndefined()
  })

  it("continues with entries after the peer has installed the snapshot", () => {
    const node = leaderWithN2FarBehind().receives("n2", Build.installReply({ term: 3, snapshotId, match: 5 }))
    const [append] = node.takeAppendsTo("n2")
    expect(append).toMatchObject({ prevLogIndex: 5, prevLogTerm: 1 })
    node.receives("n2", Build.accepted({ term: 3, match: 8 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 8, nextIndex: 9 })
  })

  it("decides on a snapshot again if the peer has lost the installed one", () => {
    const node = leaderWithN2FarBehind().receives("n2", Build.installReply({ term: 3, snapshotId, match: 5 }))
    node.takeAppendsTo("n2")
    node.receives("n2", Build.rejected({ term: 3, prev: 5, conflict: at(1, 0) }))
    expect([node.progress("n2").matchIndex, node.needsPageOrSnapshot("n2")]).toEqual([0, true])
  })

  it("counts a reply to a chunk as contact with a quorum only if it is of this term and from a member", () => {
    // A leader steps down if no quorum has answered for an election timeout, which is 100 ms.
    const roleAfterTimeoutWithReply = (term: number, from: string) => {
      const node = leaderWithN2FarBehind().waits(60)
      node.receives(from, Build.installReply({ term, snapshotId, offset: 10 }))
      return node.waits(40).firesHeartbeatTimer().role
    }
    expect(roleAfterTimeoutWithReply(3, "n2")).toBe("Leader")
    expect(roleAfterTimeoutWithReply(2, "n2")).toBe("Follower")
    expect(roleAfterTimeoutWithReply(3, "n9")).toBe("Follower")
  })

  it("drops a reply with a match index beyond its own log", () => {
    const node = leaderWithN2FarBehind().receives(
      "n2",
      Build.installReply({ term: 3, snapshotId, match: 100 })
    )
    expect(node.actionsOf("MessageDropped")).toMatchObject([{ reason: "Impossible" }])
  })

  it("decides on a snapshot if it has compacted entries that were lost on their way to the peer", () => {
    // Both peers have the no-op.
    const node = leader({ term: 3, config: noTrailingEntries })
    for (const peer of ["n2", "n3"]) {
      node.takeAppendsTo(peer)
      node.receives(peer, Build.accepted({ term: 3, match: 1 }))
    }

    // The entries 2 and 3 are sent to both, but reach only n3.
    node.proposes("a", "b")
    for (const peer of ["n2", "n3"]) node.takeAppendsTo(peer)
    node.receives("n3", Build.accepted({ term: 3, match: 3 }))

    // The leader compacts them, and notices the loss only when n2 rejects the next append.
    node.takesSnapshot(at(3, 3)).proposes("c")
    expect(node.takeAppendsTo("n2")).toMatchObject([{ prevLogIndex: 3 }])
    node.receives("n2", Build.rejected({ term: 3, prev: 3, conflict: at(2, 0) }))
    expect([node.needsPageOrSnapshot("n2"), node.needsPageOrSnapshot("n3")]).toEqual([true, false])
  })
})
