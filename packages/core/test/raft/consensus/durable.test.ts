/**
 * Tests that a node confirms a term, a vote or an entry only once it is on its disk (paper, figure 2:
 * "updated on stable storage before responding to RPCs").
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). A log is written as the list of its entries' terms. `at(2, 1)` is the entry with index 2 and
 * term 1.
 *
 * - After `withSlowDisk`, writes stay pending until `persists(count)` finishes the next `count`, by default
 *   all.
 * - `crashesAndRestarts(surviving)` keeps that many of the pending writes, by default none.
 * - `node.sent` has only the messages that the last step has sent.
 * - A `round` is a counter in the leader's appends, which the follower echoes in its replies.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, followerOf, index, leader } from "../../support/consensus/Harness.ts"
import { at, noTrailingEntries } from "../../support/consensus/Snapshots.ts"

/** The request of a candidate in term 4, whose log is empty. */
const voteRequest = Build.requestVote({ term: 4, last: at(0, 0) })

describe("votes", () => {
  it("a node sends a vote only after the vote is on its disk", () => {
    const node = follower({ term: 3 }).withSlowDisk().receives("n2", voteRequest)
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
  })

  it("after a crash between a vote and its fsync, the node has not sent the vote and does not vote twice in the term", () => {
    // The request causes two writes: first the new term, and then the vote.
    for (const surviving of [0, 1, 2]) {
      const node = follower({ term: 3 }).withSlowDisk().receives("n2", voteRequest)
      expect(node.sent).toEqual([])
      node.crashesAndRestarts(surviving).receives("n3", voteRequest).persists()
      // Either the vote for n2 survived, unsent, or it was lost. Only if it was lost may n3 get the vote.
      const granted = surviving < 2
      expect(node.state.votedFor).toBe(granted ? "n3" : "n2")
      expect(node.receives("n3", voteRequest).sent).toEqual([["n3", Build.voteReply({ term: 4, granted })]])
    }
  })

  it("a vote that was sent survives a crash", () => {
    const node = follower({ term: 3 })
      .withSlowDisk()
      .receives("n2", voteRequest)
      .persists()
      .crashesAndRestarts()
    expect([node.state.currentTerm, node.state.votedFor]).toEqual([4, "n2"])
    node.receives("n3", voteRequest).persists()
    expect(node.receives("n3", voteRequest).sent).toEqual([
      ["n3", Build.voteReply({ term: 4, granted: false })]
    ])
  })

  it("a candidate neither requests votes nor counts its own vote before that vote is on its disk", () => {
    const node = follower({ term: 3, config: { preVote: false } })
      .withSlowDisk()
      .timesOut()
    expect(node.voteRequestFor("n2")).toBe(undefined)
    node.receives("n2", Build.voteReply({ term: 4, granted: true }))
    expect(node.role).toBe("Candidate")
    node.persists()
    expect(node.role).toBe("Leader")
  })

  it("a candidate does not treat its vote as durable when only an earlier write has finished", () => {
    const node = followerOf("n2", { term: 3, config: { preVote: false } }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, entries: [3] }))
    // The write of the entry finishes, but the vote that follows it is still pending.
    node.timesOut().persists(1)
    expect(node.voteRequestFor("n2")).toBe(undefined)
    node.receives("n2", Build.voteReply({ term: 4, granted: true }))
    expect(node.role).toBe("Candidate")
  })

  it("a node refuses a vote only after its term is on its disk, because the reply contains the term", () => {
    // The node refuses because its log is newer than the candidate's.
    const node = follower({ term: 3, log: [3] })
      .withSlowDisk()
      .receives("n2", voteRequest)
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: false })]])
  })

  it("a node replies to a pre-vote and to a stale leader only after its term is on its disk", () => {
    // This stray reply only serves to tell the node of term 4.
    const node = follower({ term: 3 })
      .withSlowDisk()
      .receives("n2", Build.accepted({ term: 4, match: 0 }))
    node.receives("n2", Build.preVote({ term: 5, last: at(0, 0) }))
    expect(node.sent).toEqual([])
    node.receives("n3", Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry }))
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent.map(([to, message]) => [to, message._tag, message.term])).toEqual([
      ["n2", "PreVoteReply", 4],
      ["n3", "StaleTerm", 4]
    ])
  })
})

describe("acknowledgements", () => {
  const append = Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, entries: [3, 3] })

  it("a follower acknowledges entries only after they are on its disk", () => {
    const node = follower({ term: 3 }).withSlowDisk().receives("n2", append)
    expect(node.log).toEqual([3, 3])
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 3, match: 2 })]])
  })

  it("a follower answers a repeated append, while the entries are being written, with the last durable index", () => {
    const node = followerOf("n2", { term: 3 }).withSlowDisk().receives("n2", append).receives("n2", append)
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 3, match: 0 })]])
    node.persists()
    // Each of the two appends now gets a full acknowledgement.
    const acknowledgement = ["n2", Build.accepted({ term: 3, match: 2 })]
    expect(node.sent).toEqual([acknowledgement, acknowledgement])
  })

  it("a follower answers a heartbeat immediately with the last durable index", () => {
    const node = follower({ term: 3, log: [3] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(1, 3), entries: [3] }))
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(2, 3), round: 5 }))
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 3, match: 1, round: 5 })]])
  })

  it("a follower answers a heartbeat of a new term only after the term is durable", () => {
    const node = follower({ term: 2, log: [1] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(1, 1) }))
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 3, match: 1 })]])
  })

  it("writes become durable in order, and each one releases only its own acknowledgement", () => {
    const node = follower({ term: 3 }).withSlowDisk().receives("n2", append)
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(2, 3), entries: [3] }))
    expect(node.persists(1).sent).toEqual([["n2", Build.accepted({ term: 3, match: 2 })]])
    expect(node.persists(1).sent).toEqual([["n2", Build.accepted({ term: 3, match: 3 })]])
  })
})

describe("a follower whose log changes while writes are pending", () => {
  /**
   * A follower with the log [1] on its disk, whose entries were replaced before they were durable. It has
   * three pending writes:
   *
   * 1. the entries 2 and 3 of term 2, from n2;
   * 2. term 3, which n3 leads;
   * 3. the truncation of those entries, and their replacement by one entry of term 3.
   */
  const withReplacedEntries = () => {
    const node = followerOf("n2", { term: 2, log: [1] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 1), entries: [2, 2] }))
    return node.receives("n3", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3] }))
  }

  it("does not count new entries as durable when the write of the entries that they replaced finishes", () => {
    const node = withReplacedEntries().persists(1)
    expect(node.state.durability.durableIndex).toBe(1)
    // The write releases the acknowledgement for n2. That is of term 2, so it says nothing about the new log.
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 3 })]])

    // n3 gets no answer yet, because term 3 is not durable either.
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(2, 3), round: 1 }))
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toContainEqual(["n3", Build.accepted({ term: 3, match: 2 })])
    expect(node.storedLog).toEqual([1, 3])
  })

  it("answers the new leader's heartbeat with the durable part of the new log, without the replaced entries", () => {
    const node = withReplacedEntries().persists(2)
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(2, 3), round: 1 }))
    expect(node.sent).toEqual([["n3", Build.accepted({ term: 3, match: 1, round: 1 })]])
  })

  it("no longer acknowledges durable entries that it has truncated, while their replacements are being written", () => {
    const node = follower({ term: 3, log: [1, 2, 2] }).withSlowDisk()
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3, 3] }))
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(3, 3), round: 1 }))
    expect(node.sent).toEqual([["n3", Build.accepted({ term: 3, match: 1, round: 1 })]])
  })

  it("ignores the completion of a write that is not newer than the last completed one", () => {
    const node = followerOf("n2", { term: 3 }).withSlowDisk()
    for (const prev of [Build.beforeFirstEntry, at(1, 3), at(2, 3)])
      node.receives("n2", Build.appendEntries({ term: 3, prev, entries: [3] }))
    const { state } = node.persists()
    for (const writeSeq of [state.durability.durableSeq, state.durability.durableSeq - 1])
      expect(node.happens({ _tag: "Persisted", writeSeq, lastIndex: index(1) }).state).toBe(state)
  })

  it("keeps its durable index when it compacts its log", () => {
    // With `noTrailingEntries`, a snapshot removes all the entries that it covers from the log.
    const node = followerOf("n2", { term: 3, log: [3, 3, 3], config: noTrailingEntries })
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(3, 3), commit: 2 })).withSlowDisk()
    expect(node.takesSnapshot(at(2, 3)).base).toEqual(at(2, 3))
    expect(node.state.durability.durableIndex).toBe(3)
  })

  it("restarts with a log that it has had at some time, however many of the writes survive a crash", () => {
    const logs = [0, 1, 2, 3].map((surviving) => withReplacedEntries().crashesAndRestarts(surviving).log)
    expect(logs).toEqual([[1], [1, 2, 2], [1, 2, 2], [1, 3]])
  })
})

describe("no success is reported before the entry is durable", () => {
  it("a leader sends entries before its own disk has them, but does not count itself for their commit", () => {
    const node = leader({ term: 4 })
      .receives("n2", Build.accepted({ term: 4, match: 1 }))
      .withSlowDisk()
      .proposes("a")
    expect(node.takeAppendsTo("n2")).toMatchObject([{ prevLogIndex: 1, blocks: [{ firstIndex: 2 }] }])
    // Only the no-op is on the leader's disk.
    expect(node.storedLog).toEqual([4])
    node.receives("n2", Build.accepted({ term: 4, match: 2 }))
    expect(node.state.commitIndex).toBe(1)
  })

  it("a single voter does not commit an entry that a crash would remove", () => {
    const node = leader({ term: 4, voters: 1 }).withSlowDisk().proposes("a")
    expect(node.state.commitIndex).toBe(1)
    node.crashesAndRestarts()
    expect(node.log).toEqual([4])
  })

  it("a single voter wins an election only after its vote is durable", () => {
    // With a fast disk, the election leaves no write pending.
    const node = candidate({ term: 4, voters: 1 })
    expect(node.state.durability.durableSeq).toBe(node.state.durability.lastSeq)

    const withSlowDisk = follower({ term: 3, voters: 1 }).withSlowDisk().timesOut()
    expect(withSlowDisk.role).toBe("Candidate")
    expect(withSlowDisk.persists().role).toBe("Leader")
  })
})
