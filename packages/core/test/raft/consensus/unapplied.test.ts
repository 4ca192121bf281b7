/**
 * A follower that holds too many unapplied entries gets no more. An election timeout is 100 ms, and a
 * heartbeat interval 20 ms.
 */
import { describe, expect, it } from "vitest"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import * as Changes from "../../support/consensus/Changes.ts"
import { follower, followerOf, leader, type Subject } from "../../support/consensus/Harness.ts"

describe("a follower", () => {
  const entryBytes = Build.blocks([3])[0]!.bytes.byteLength
  const given = { term: 3, log: [3, 3, 3, 3, 3], config: { maxUncommittedBytes: 3 * entryBytes } }
  const prev = { index: 5, term: 3 }

  /** What it says in its reply to a heartbeat, after it has applied the entries up to `appliedIndex`. */
  const saysFull = (node: Subject, appliedIndex: number) => {
    node.appliedIndex = appliedIndex
    const [[, reply] = []] = node.receives("n2", Build.appendEntries({ term: 3, prev })).sent
    return reply?._tag === "AppendEntriesAccepted" ? reply.isFull : undefined
  }

  it("is full at the limit, and has capacity again as soon as it has applied an entry", () => {
    const node = followerOf("n2", given).receives("n2", Build.commitNotice({ term: 3, commit: 5 }))
    expect([0, 2, 3, 5].map((applied) => saysFull(node, applied))).toEqual([true, true, false, false])
  })

  it("does not count uncommitted entries, which it could not apply", () => {
    expect(saysFull(followerOf("n2", { ...given, committed: 2 }), 0)).toBe(false)
  })

  it("is full after a restart with a long log, until it has replayed enough of it", () => {
    const node = follower({ ...given, committed: 5 })
    expect([saysFull(node, 0), saysFull(node, 3)]).toEqual([true, false])
  })

  it("does not count the entries of the snapshot that it restores", () => {
    const node = followerOf("n2", { ...given, committed: 5 }).hasTaken({ index: 3, term: 3 })
    expect([node.base.index, saysFull(node, 0)]).toEqual([0, false])
  })

  it("that is full still appends the entries that were in flight, and acknowledges only what it has", () => {
    const node = Object.assign(followerOf("n2", { ...given, committed: 5 }), { appliedIndex: 0 })
    node.receives("n2", Build.appendEntries({ term: 3, prev, entries: [3] }))
    expect(node.sent).toMatchObject([["n2", { matchIndex: 6, isFull: true }]])
    expect(node.storedLog).toHaveLength(6)
  })
})

describe("a leader with a full follower", () => {
  const describeSent = (message: RaftMessage): string =>
    message._tag === "AppendEntries" ? `${Build.termsOf(message.blocks).length} entries` : message._tag
  const sentTo = (node: Subject, peer: string) => node.replicatesTo(peer).map(describeSent)
  const reports = (node: Subject, peer: string, match: number, isFull: boolean) =>
    node.receives(peer, Build.accepted({ term: 2, match, applied: 1, isFull }))

  /** All have the no-op at index 1, and n2 is full. */
  const withFullPeer = () => {
    const node = reports(Changes.settled(), "n2", 1, true)
    for (const peer of ["n2", "n3"]) node.replicatesTo(peer)
    return node
  }

  it("sends it heartbeats but no entries, and commits with the others", () => {
    const node = withFullPeer().proposes("a", "b")
    expect([sentTo(node, "n2"), sentTo(node, "n3")]).toEqual([[], ["2 entries"]])
    expect(reports(node, "n3", 3, false).state.commitIndex).toBe(3)
    expect(sentTo(node.waits(20).heartbeatDue(), "n2")).toEqual(["0 entries"])
  })

  it("goes on asking if replies are lost, and sends the entries when one reports capacity", () => {
    const node = withFullPeer().proposes("a", "b")
    for (let lost = 0; lost < 3; lost++)
      expect(sentTo(node.waits(20).heartbeatDue(), "n2")).toEqual(["0 entries"])
    expect(sentTo(reports(node, "n2", 1, false), "n2")).toEqual(["2 entries"])
  })

  it("tells it what is committed", () => {
    const node = Changes.settled().proposes("a")
    node.replicatesTo("n2")
    expect(sentTo(reports(node, "n2", 2, true).proposes("b"), "n2")).toEqual(["CommitNotice"])
  })

  it("probes without entries after the connection broke", () => {
    const node = withFullPeer().proposes("a")
    node.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(sentTo(node.waits(20).heartbeatDue(), "n2")).toEqual(["0 entries"])
  })

  it("commits the first entry of its term once that follower has capacity, if the majority needs it", () => {
    const node = reports(leader({ term: 2, log: [1, 1] }), "n2", 2, true)
    expect(sentTo(node, "n2")).toEqual(["0 entries"])
    expect(sentTo(reports(node, "n2", 2, false), "n2")).toEqual(["1 entries"])
    expect(reports(node, "n2", 3, false).state.commitIndex).toBe(3)
  })

  it("gives up a transfer to it, and accepts commands again", () => {
    const node = reports(withFullPeer().proposes("a"), "n3", 2, false)
    node.happens({ _tag: "TransferRequested", requestId: 1, kind: "Manual", to: Build.id("n2") })
    expect([node.sent, sentTo(node, "n2")]).toEqual([[], []])
    expect(node.waits(90).heartbeatDue().actionsOf("TransferAbandoned")).toHaveLength(1)
    expect(node.proposes("b").actionsOf("ProposalsAppended")).toHaveLength(1)
  })

  it("does not make it a voter", () => {
    const node = reports(Changes.settled({ learners: 1 }), "n4", 1, true)
    expect(node.changes(Changes.promote("n4")).rejection).toMatchObject({ _tag: "LearnerLags" })
    expect(reports(node, "n4", 1, false).changes(Changes.promote("n4")).rejection).toBeUndefined()
  })
})
