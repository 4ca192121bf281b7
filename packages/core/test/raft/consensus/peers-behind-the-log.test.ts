/** What a leader sends to a peer that needs entries that the log no longer has (paper, section 7). */
import { describe, expect, it } from "vitest"
import * as Snapshotting from "../../../src/internal/raft/consensus/Snapshotting.ts"
import * as Build from "../../support/consensus/Build.ts"
import type { Subject } from "../../support/consensus/Harness.ts"
import { follower, leader } from "../../support/consensus/Harness.ts"
import { at, noWindow } from "../../support/consensus/Snapshots.ts"

describe("a leader whose log no longer has what a peer needs (section 7)", () => {
  /**
   * The leader of term 3, with the entries 6 and 7 and its no-op 8. n2 has reported that its log ends before
   * `firstMissing`.
   */
  const behind = (firstMissing: number): Subject => {
    const node = leader({ term: 3, snapshot: at(5, 1), log: [2, 2], config: noWindow })
    node.replicatesTo("n2")
    return node.receives("n2", Build.rejected({ term: 3, prev: 7, conflict: at(firstMissing, 0) }))
  }

  it("sends a snapshot instead of entries", () => {
    const node = behind(2)
    expect(node.needsSnapshot("n2")).toBe(true)
    expect(node.replicatesTo("n2")).toEqual([])
  })

  it("sends heartbeats meanwhile at index 0, where all logs match", () => {
    const node = behind(2).heartbeatDue()
    const heartbeat = Build.appendEntries({ term: 3, prev: Build.start, round: 1, commit: 5 })
    expect(node.replicatesTo("n2")).toMatchObject([heartbeat])
    expect(node.replicatesTo("n2")).toEqual([])
  })

  it.each([
    { firstMissing: 5, needs: true },
    { firstMissing: 6, needs: false },
    { firstMissing: 7, needs: false }
  ])("sends a snapshot if the first missing entry is $firstMissing: $needs", ({ firstMissing, needs }) => {
    const node = behind(firstMissing)
    expect(node.needsSnapshot("n2")).toBe(needs)
    if (needs) return
    const [append] = node.replicatesTo("n2")
    expect(append).toMatchObject({ _tag: "AppendEntries", prevLogIndex: firstMissing - 1 })
  })

  it("sends entries again if the peer turns out to have a snapshot that reaches as far", () => {
    const node = behind(2).heartbeatDue()
    node.replicatesTo("n2")
    node.receives("n2", Build.accepted({ term: 3, match: 5 }))
    expect(node.needsSnapshot("n2")).toBe(false)
    expect(node.replicatesTo("n2")).toMatchObject([{ prevLogIndex: 5 }])
  })

  it("knows how many bytes of which snapshot the peer has", () => {
    const node = behind(2)
    const [mine, other] = [Build.snapshot(at(5, 1)), Build.snapshot(at(5, 1), { by: "n3" })]
    const acknowledged = (of = mine) =>
      Snapshotting.transferProgressOf(node.state, Build.id("n2"), of)?.offset
    expect(acknowledged()).toBe(0)
    node.receives("n2", Build.installReply({ term: 3, snapshotId: mine.id, offset: 40 }))
    expect([acknowledged(), acknowledged(other)]).toEqual([40, 0])
    node.receives("n2", Build.installReply({ term: 3, snapshotId: mine.id, match: 5 }))
    expect([acknowledged(), node.needsSnapshot("n2")]).toEqual([undefined, false])
    expect(follower({ term: 3 }).state).toSatisfy(
      (state: Subject["state"]) => Snapshotting.transferProgressOf(state, Build.id("n2"), mine) === undefined
    )
  })

  it("continues with entries after the peer has installed the snapshot", () => {
    const node = behind(2).receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", match: 5 }))
    const [append] = node.replicatesTo("n2")
    expect(append).toMatchObject({ prevLogIndex: 5, prevLogTerm: 1 })
    node.receives("n2", Build.accepted({ term: 3, match: 8 }))
    expect(node.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 8, nextIndex: 9 })
  })

  it("sends the snapshot again if the peer has lost the installed one", () => {
    const node = behind(2).receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", match: 5 }))
    node.replicatesTo("n2")
    node.receives("n2", Build.rejected({ term: 3, prev: 5, conflict: at(1, 0) }))
    expect([node.progress("n2").matchIndex, node.needsSnapshot("n2")]).toEqual([0, true])
  })

  it("counts a reply for CheckQuorum only if it is of this term and from a member", () => {
    const answers = (term: number, from: string) => {
      const node = behind(2).waits(60)
      node.receives(from, Build.installReply({ term, snapshotId: "n1-5", offset: 10 }))
      return node.waits(40).heartbeatDue().role
    }
    expect([answers(3, "n2"), answers(2, "n2"), answers(3, "n9")]).toEqual(["Leader", "Follower", "Follower"])
  })

  it("drops a reply with a match index beyond its own log", () => {
    const node = behind(2).receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", match: 100 }))
    expect(node.actionsOf("MessageDropped")).toMatchObject([{ reason: "Impossible" }])
  })

  it("sends a snapshot if it has compacted entries that were lost on their way to the peer", () => {
    const node = leader({ term: 3, config: noWindow })
    for (const peer of ["n2", "n3"]) {
      node.replicatesTo(peer)
      node.receives(peer, Build.accepted({ term: 3, match: 1 }))
    }
    node.proposes("a", "b")
    for (const peer of ["n2", "n3"]) node.replicatesTo(peer)
    node.receives("n3", Build.accepted({ term: 3, match: 3 }))
    node.hasTaken(at(3, 3)).proposes("c")
    expect(node.replicatesTo("n2")).toMatchObject([{ prevLogIndex: 3 }])
    node.receives("n2", Build.rejected({ term: 3, prev: 3, conflict: at(2, 0) }))
    expect([node.needsSnapshot("n2"), node.needsSnapshot("n3")]).toEqual([true, false])
  })
})
