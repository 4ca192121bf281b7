/**
 * Durable before visible (paper, section 5: "servers respond to RPCs only after updating stable storage").
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, followerOf, index, leader } from "../../support/consensus/Harness.ts"
import { noWindow } from "../../support/consensus/Snapshots.ts"

const at = (index: number, term: number): Build.Place => ({ index, term })
const ask = Build.requestVote({ term: 4, last: at(0, 0) })

describe("votes", () => {
  it("a node sends a vote only after the vote is on its disk", () => {
    const node = follower({ term: 3 }).withSlowDisk().receives("n2", ask)
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
  })

  it("after a crash between a vote and its fsync, the node has not sent the vote and does not vote twice in the term", () => {
    for (const surviving of [0, 1, 2]) {
      const node = follower({ term: 3 }).withSlowDisk().receives("n2", ask)
      expect(node.sent).toEqual([])
      node.crashesAndRestarts(surviving).receives("n3", ask).persists()
      // Either the vote for n2 survived, unsent, or it was lost. Only if it was lost may n3 get the vote.
      const granted = surviving < 2
      expect(node.state.votedFor).toBe(granted ? "n3" : "n2")
      expect(node.receives("n3", ask).sent).toEqual([["n3", Build.voteReply({ term: 4, granted })]])
    }
  })

  it("a vote that was sent survives a crash", () => {
    const node = follower({ term: 3 }).withSlowDisk().receives("n2", ask).persists().crashesAndRestarts()
    expect([node.state.currentTerm, node.state.votedFor]).toEqual([4, "n2"])
    node.receives("n3", ask).persists()
    expect(node.receives("n3", ask).sent).toEqual([["n3", Build.voteReply({ term: 4, granted: false })]])
  })

  it("a candidate neither requests votes nor counts its own vote before that vote is on its disk", () => {
    const node = follower({ term: 3, config: { preVote: false } })
      .withSlowDisk()
      .timesOut()
    expect(node.requestsTo("n2")).toBe(undefined)
    node.receives("n2", Build.voteReply({ term: 4, granted: true }))
    expect(node.role).toBe("Candidate")
    node.persists()
    expect(node.role).toBe("Leader")
  })

  it("a candidate's vote is not durable because an earlier write is", () => {
    const node = followerOf("n2", { term: 3, config: { preVote: false } }).withSlowDisk()
    node
      .receives("n2", Build.appendEntries({ term: 3, prev: Build.start, entries: [3] }))
      .timesOut()
      .persists(1)
    expect(node.requestsTo("n2")).toBe(undefined)
    node.receives("n2", Build.voteReply({ term: 4, granted: true }))
    expect(node.role).toBe("Candidate")
  })

  it("a node refuses a vote only after its term is on its disk, because the reply contains the term", () => {
    const node = follower({ term: 3, log: [3] })
      .withSlowDisk()
      .receives("n2", ask)
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: false })]])
  })

  it("a node replies to a pre-vote and to a stale leader only after its term is on its disk", () => {
    const node = follower({ term: 3 })
      .withSlowDisk()
      .receives("n2", Build.accepted({ term: 4, match: 0 }))
    node.receives("n2", Build.preVote({ term: 5, last: at(0, 0) }))
    expect(node.sent).toEqual([])
    node.receives("n3", Build.appendEntries({ term: 3, prev: Build.start }))
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent.map(([to, message]) => [to, message._tag, message.term])).toEqual([
      ["n2", "PreVoteReply", 4],
      ["n3", "StaleTerm", 4]
    ])
  })
})

describe("acknowledgements", () => {
  const append = Build.appendEntries({ term: 3, prev: Build.start, entries: [3, 3] })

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
    const whole = ["n2", Build.accepted({ term: 3, match: 2 })]
    expect(node.sent).toEqual([whole, whole])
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

describe("a write whose entries are replaced before it is durable", () => {
  /**
   * Entries 2 and 3 of term 2 are being written when the leader of term 3 replaces them by one of its own.
   */
  const overtaken = () => {
    const node = followerOf("n2", { term: 2, log: [1] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 1), entries: [2, 2] }))
    return node.receives("n3", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3] }))
  }

  it("does not make the entries that replaced them durable", () => {
    const node = overtaken().persists(1)
    expect(node.state.durability.durableIndex).toBe(1)
    // n2's acknowledgement is of term 2, which is outdated.
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 3 })]])
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(2, 3), round: 1 }))
    expect(node.sent).toEqual([])
    node.persists()
    expect(node.sent).toContainEqual(["n3", Build.accepted({ term: 3, match: 2 })])
    expect(node.storedLog).toEqual([1, 3])
  })

  it("is not mistaken for the newer write: a heartbeat is answered with the durable part of the new log", () => {
    const node = overtaken().persists(2)
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(2, 3), round: 1 }))
    expect(node.sent).toEqual([["n3", Build.accepted({ term: 3, match: 1, round: 1 })]])
  })

  it("a truncation of durable entries lowers the durable index until their replacements are written", () => {
    const node = follower({ term: 3, log: [1, 2, 2] }).withSlowDisk()
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3, 3] }))
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(3, 3), round: 1 }))
    expect(node.sent).toEqual([["n3", Build.accepted({ term: 3, match: 1, round: 1 })]])
  })

  it("the completion of a write that is not newer than the last completed one changes nothing", () => {
    const node = followerOf("n2", { term: 3 }).withSlowDisk()
    for (const at of [0, 1, 2])
      node.receives(
        "n2",
        Build.appendEntries({ term: 3, prev: { index: at, term: at === 0 ? 0 : 3 }, entries: [3] })
      )
    const { state } = node.persists()
    for (const writeSeq of [state.durability.durableSeq, state.durability.durableSeq - 1])
      expect(node.happens({ _tag: "Persisted", writeSeq, lastIndex: index(1) }).state).toBe(state)
  })

  it("a compaction of the log does not change the durable index", () => {
    const node = followerOf("n2", { term: 3, log: [3, 3, 3], config: noWindow })
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(3, 3), commit: 2 })).withSlowDisk()
    expect(node.hasTaken(at(2, 3)).base).toEqual(at(2, 3))
    expect(node.state.durability.durableIndex).toBe(3)
  })

  it("a crash after any number of the writes leaves a log that the node had at some time", () => {
    const logs = [0, 1, 2, 3].map((surviving) => overtaken().crashesAndRestarts(surviving).log)
    expect(logs).toEqual([[1], [1, 2, 2], [1, 2, 2], [1, 3]])
  })
})

describe("no success is reported before the entry is durable", () => {
  it("a leader sends entries before its own disk has them, but does not count itself for their commit", () => {
    const node = leader({ term: 4 })
      .receives("n2", Build.accepted({ term: 4, match: 1 }))
      .withSlowDisk()
      .proposes("a")
    node.replicatesTo("n2")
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
    const node = candidate({ term: 4, voters: 1 })
    expect(node.state.durability.durableSeq).toBe(node.state.durability.lastSeq)
  })
})
