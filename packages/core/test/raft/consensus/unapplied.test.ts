/**
 * Tests the flow control that keeps a follower with a slow state machine from running out of memory. A
 * follower is _full_ while its committed but unapplied entries take up `maxUncommittedBytes`. It says so in
 * each acknowledgement, and the leader then sends it no entries.
 *
 * Each test drives the real consensus rules of one node, n1, by hand (see `Harness.ts`). A log is written as
 * the list of its entries' terms. The election timeout is 100 ms, and the heartbeat interval 20 ms.
 */
import { describe, expect, it } from "vitest"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import * as Changes from "../../support/consensus/Changes.ts"
import { follower, followerOf, leader, type Subject } from "../../support/consensus/Harness.ts"

describe("a follower", () => {
  const entryBytes = Build.blocks([3])[0]!.bytes.byteLength
  /** A follower with five entries of equal size, which is full with three unapplied ones. */
  const given = { term: 3, log: [3, 3, 3, 3, 3], config: { maxUncommittedBytes: 3 * entryBytes } }
  /** The last of those entries. */
  const prev = { index: 5, term: 3 }

  /**
   * Whether its reply to a heartbeat says that it is full, after it has applied the entries up to
   * `appliedIndex`. The result is `undefined` if it sends no acknowledgement.
   */
  const isFullAfterApplying = (node: Subject, appliedIndex: number) => {
    node.appliedIndex = appliedIndex
    node.receives("n2", Build.appendEntries({ term: 3, prev }))
    const reply = node.sent[0]?.[1]
    return reply?._tag === "AppendEntriesAccepted" ? reply.isFull : undefined
  }

  it("is full at the limit, and has capacity again as soon as it has applied an entry", () => {
    const node = followerOf("n2", given).receives("n2", Build.commitNotice({ term: 3, commit: 5 }))
    expect(isFullAfterApplying(node, 0)).toBe(true)
    expect(isFullAfterApplying(node, 2)).toBe(true)
    expect(isFullAfterApplying(node, 3)).toBe(false)
    expect(isFullAfterApplying(node, 5)).toBe(false)
  })

  it("does not count uncommitted entries, which it could not apply", () => {
    expect(isFullAfterApplying(followerOf("n2", { ...given, committed: 2 }), 0)).toBe(false)
  })

  it("is full after a restart with a long log, until it has replayed enough of it", () => {
    const node = follower({ ...given, committed: 5 })
    expect([isFullAfterApplying(node, 0), isFullAfterApplying(node, 3)]).toEqual([true, false])
  })

  it("does not count the entries that its snapshot covers, even before it has restored that snapshot", () => {
    const node = followerOf("n2", { ...given, committed: 5 }).takesSnapshot({ index: 3, term: 3 })
    // The base of 0 shows that the log still has those entries.
    expect([node.base.index, isFullAfterApplying(node, 0)]).toEqual([0, false])
  })

  it("that is full still appends the entries that were in flight, and acknowledges only what it has", () => {
    const node = followerOf("n2", { ...given, committed: 5 })
    node.appliedIndex = 0
    node.receives("n2", Build.appendEntries({ term: 3, prev, entries: [3] }))
    expect(node.sent).toMatchObject([["n2", { matchIndex: 6, isFull: true }]])
    expect(node.storedLog).toHaveLength(6)
  })
})

describe("a leader with a full follower", () => {
  const describeSent = (message: RaftMessage): string =>
    message._tag === "AppendEntries" ? `${Build.termsOf(message.blocks).length} entries` : message._tag
  /** Sends what is due for `peer`, and describes each message. A heartbeat is "0 entries". */
  const sentTo = (node: Subject, peer: string) => node.takeAppendsTo(peer).map(describeSent)
  /** The peer acknowledges the entries up to `match`, and says whether it is full. */
  const reports = (
    node: Subject,
    peer: string,
    reply: { readonly match: number; readonly isFull: boolean }
  ) => node.receives(peer, Build.accepted({ term: 2, applied: 1, ...reply }))

  /** A leader of term 2 whose no-op, at index 1, is on all nodes. n2 is full, and no message is due. */
  const withFullPeer = () => {
    const node = reports(Changes.settledLeader(), "n2", { match: 1, isFull: true })
    for (const peer of ["n2", "n3"]) node.takeAppendsTo(peer)
    return node
  }

  it("sends that follower heartbeats but no entries, and commits with the others", () => {
    const node = withFullPeer().proposes("a", "b")
    expect([sentTo(node, "n2"), sentTo(node, "n3")]).toEqual([[], ["2 entries"]])
    expect(reports(node, "n3", { match: 3, isFull: false }).state.commitIndex).toBe(3)
    expect(sentTo(node.waits(20).firesHeartbeatTimer(), "n2")).toEqual(["0 entries"])
  })

  it("keeps sending heartbeats if their replies are lost, and sends the entries once a reply reports capacity", () => {
    const node = withFullPeer().proposes("a", "b")
    for (let lost = 0; lost < 3; lost++)
      expect(sentTo(node.waits(20).firesHeartbeatTimer(), "n2")).toEqual(["0 entries"])
    expect(sentTo(reports(node, "n2", { match: 1, isFull: false }), "n2")).toEqual(["2 entries"])
  })

  it("still tells that follower the commit index", () => {
    const node = Changes.settledLeader().proposes("a")
    node.takeAppendsTo("n2")
    expect(sentTo(reports(node, "n2", { match: 2, isFull: true }).proposes("b"), "n2")).toEqual([
      "CommitNotice"
    ])
  })

  it("sends that follower no entries after a broken connection either", () => {
    const node = withFullPeer().proposes("a")
    node.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(sentTo(node.waits(20).firesHeartbeatTimer(), "n2")).toEqual(["0 entries"])
  })

  it("commits the first entry of its term once that follower has capacity, if the majority needs it", () => {
    // The no-op has index 3, and n3 never answers.
    const node = reports(leader({ term: 2, log: [1, 1] }), "n2", { match: 2, isFull: true })
    expect(sentTo(node, "n2")).toEqual(["0 entries"])
    expect(sentTo(reports(node, "n2", { match: 2, isFull: false }), "n2")).toEqual(["1 entries"])
    expect(reports(node, "n2", { match: 3, isFull: false }).state.commitIndex).toBe(3)
  })

  it("gives up a leadership transfer to that follower, which cannot catch up, and accepts commands again", () => {
    const node = reports(withFullPeer().proposes("a"), "n3", { match: 2, isFull: false })
    node.happens({ _tag: "TransferRequested", requestId: 1, kind: "Manual", to: Build.id("n2") })
    expect([node.sent, sentTo(node, "n2")]).toEqual([[], []])
    // A transfer may take an election timeout, and is given up at the last heartbeat before that.
    expect(node.waits(90).firesHeartbeatTimer().actionsOf("TransferAbandoned")).toHaveLength(1)
    expect(node.proposes("b").actionsOf("ProposalsAppended")).toHaveLength(1)
  })

  it("does not promote a learner while it is full", () => {
    const node = reports(Changes.settledLeader({ learners: 1 }), "n4", { match: 1, isFull: true })
    expect(node.changes(Changes.promote("n4")).rejection).toMatchObject({ _tag: "LearnerLags" })
    expect(
      reports(node, "n4", { match: 1, isFull: false }).changes(Changes.promote("n4")).rejection
    ).toBeUndefined()
  })
})
