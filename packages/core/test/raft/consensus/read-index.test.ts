/**
 * Linearizable reads without the log (paper, section 8; thesis, section 6.4).
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import type { Given } from "../../support/consensus/Harness.ts"
import { candidate, follower, followerOf, leader } from "../../support/consensus/Harness.ts"

/** A leader whose no-op is committed. */
const settledLeader = (given: Given) => {
  const node = leader(given)
  const match = node.state.log.lastIndex
  const majority = Math.floor((given.voters ?? 3) / 2)
  for (let peer = 2; peer < 2 + majority; peer++)
    node.receives(`n${peer}`, Build.accepted({ term: given.term, match }))
  if (node.state.commitIndex !== match) throw new Error("the no-op is not committed")
  return node
}

const confirmed = (readIds: ReadonlyArray<number>, readIndex: number) => ({
  _tag: "ReadsConfirmed",
  readIds,
  readIndex
})

const roundReply = (options: { readonly round: number; readonly term?: number }) =>
  Build.accepted({ term: options.term ?? 4, match: 1, round: options.round })

describe("at the leader (thesis, section 6.4)", () => {
  it("a read waits for one round with a quorum, and runs at the commit index from before that round", () => {
    const node = settledLeader({ term: 4 }).reads(1, 2)
    expect(node.actions).toEqual([])
    expect(node.replicatesTo("n2")).toMatchObject([{ _tag: "AppendEntries", round: 1 }])
    node.receives("n2", roundReply({ round: 1 }))
    expect(node.actions).toEqual([confirmed([1, 2], 1)])
  })

  it("replies to earlier rounds do not confirm a read", () => {
    const node = settledLeader({ term: 4 })
      .reads(1)
      .receives("n2", roundReply({ round: 1 }))
      .reads(2)
    node.receives("n2", roundReply({ round: 1 })).receives("n3", roundReply({ round: 1 }))
    expect(node.actions).toEqual([])
    node.receives("n3", roundReply({ round: 2 }))
    expect(node.actions).toEqual([confirmed([2], 1)])
  })

  it.each([
    { voters: 2, others: 1 },
    { voters: 3, others: 1 },
    { voters: 4, others: 2 },
    { voters: 5, others: 2 }
  ])("with $voters voters $others others must answer", ({ voters, others }) => {
    const node = settledLeader({ term: 4, voters }).reads(1)
    for (let peer = 2; peer <= others; peer++) {
      expect(node.receives(`n${peer}`, roundReply({ round: 1 })).actions).toEqual([])
    }
    expect(node.receives(`n${others + 1}`, roundReply({ round: 1 })).actions).toEqual([confirmed([1], 1)])
  })

  it("learners and non-members do not count", () => {
    const node = settledLeader({ term: 4, learners: 2 }).reads(1)
    for (const peer of ["n4", "n5", "n9"]) {
      expect(node.receives(peer, roundReply({ round: 1 })).actionsOf("ReadsConfirmed")).toEqual([])
    }
  })

  it("a single voter answers a read immediately", () => {
    expect(settledLeader({ term: 4, voters: 1 }).reads(1).actions).toEqual([confirmed([1], 1)])
  })

  it("a leader that has appended its own removal from two voters waits for a round with the other", () => {
    const node = settledLeader({ term: 4, voters: 2 }).changes({ _tag: "Remove", nodeId: "n1" })
    expect(node.state.membership.voters).toMatchObject([{ id: "n2" }])
    expect(node.reads(1).actions).toEqual([])
    expect(node.receives("n2", roundReply({ round: 1 })).actions).toEqual([confirmed([1], 1)])
  })

  it("a rejected append of the current term is also a reply to its round", () => {
    const node = settledLeader({ term: 4, log: [1] }).reads(1)
    node.receives("n3", Build.rejected({ term: 4, prev: 1, conflict: { index: 1, term: 0 }, round: 1 }))
    expect(node.actions).toEqual([confirmed([1], 2)])
  })

  it("the refusal of an old term contains no round, so that it confirms no read of the current leader", () => {
    for (const stale of [
      Build.appendEntries({ term: 3, prev: Build.start, round: 7 }),
      Build.requestVote({ term: 3, last: { index: 9, term: 3 } }),
      Build.installSnapshot({ term: 3, last: { index: 3, term: 3 } })
    ]) {
      const node = follower({ term: 4 }).receives("n2", stale)
      expect(node.sent).toEqual([["n2", { _tag: "StaleTerm", term: 4 }]])
    }
    const node = settledLeader({ term: 4 }).reads(1)
    for (const peer of ["n2", "n3"]) node.receives(peer, Build.staleTerm(4))
    expect(node.actions).toEqual([])
    expect(node.receives("n2", Build.staleTerm(5)).role).toBe("Follower")
  })

  it("a commit while a read waits does not change the read index", () => {
    const node = settledLeader({ term: 4 }).reads(1).proposes("a")
    node.receives("n2", Build.accepted({ term: 4, match: 2, round: 0 }))
    expect(node.state.commitIndex).toBe(2)
    node.receives("n2", Build.accepted({ term: 4, match: 2, round: 1 }))
    expect(node.actions).toEqual([confirmed([1], 1)])
  })
})

describe("at a new leader, before its first commit (section 8)", () => {
  it("a read waits for the commit of the no-op, and then for a round that begins after it", () => {
    const node = leader({ term: 4, log: [1, 1] }).reads(1)
    node.receives("n2", Build.accepted({ term: 4, match: 2, round: 0 }))
    expect(node.actions).toEqual([])
    node.receives("n2", Build.accepted({ term: 4, match: 3, round: 0 }))
    expect(node.state.commitIndex).toBe(3)
    expect(node.actions).toEqual([])
    expect(node.replicatesTo("n2")).toMatchObject([{ round: 1 }])
    node.receives("n2", Build.accepted({ term: 4, match: 3, round: 1 }))
    expect(node.actions).toEqual([confirmed([1], 3)])
  })

  it("a read at a single voter waits until its no-op is on its disk", () => {
    const node = candidate({ term: 4, voters: 1 })
    expect(node.role).toBe("Leader")
    const slow = follower({ term: 3, log: [3], voters: 1 })
      .withSlowDisk()
      .timesOut()
      .persists()
    slow.reads(1)
    expect(slow.actions).toEqual([])
    slow.persists()
    expect(slow.actions).toEqual([confirmed([1], 2)])
  })
})

describe("a deposed leader never answers", () => {
  it("a leader refuses its waiting reads when it receives a higher term", () => {
    const node = settledLeader({ term: 4 })
      .reads(1)
      .receives("n3", Build.accepted({ term: 5, match: 0 }))
    expect(node.actionsOf("ReadsRefused")).toEqual([{ _tag: "ReadsRefused", readIds: [1] }])
    node.receives("n2", roundReply({ round: 1 }))
    expect(node.actions).toEqual([])
  })

  it("replies from an earlier term of the same leader confirm no read", () => {
    const node = settledLeader({ term: 6 })
      .reads(1)
      .receives("n2", roundReply({ round: 1, term: 4 }))
    expect(node.actions).toEqual([])
  })

  it("an isolated leader answers no read, and refuses its waiting reads when it steps down", () => {
    const node = settledLeader({ term: 4 }).waits(50).reads(1).waits(49).heartbeatDue()
    expect(node.actions).toEqual([])
    node.waits(1).heartbeatDue()
    expect(node.actionsOf("ReadsRefused")).toEqual([{ _tag: "ReadsRefused", readIds: [1] }])
  })
})

describe("at a follower (thesis, section 6.4)", () => {
  const question = (node: { readonly sent: ReadonlyArray<readonly [string, { readonly _tag: string }]> }) =>
    node.sent.filter(([, message]) => message._tag === "ReadIndex")

  it("a follower requests the read index from its leader, and the read runs at that index", () => {
    const node = followerOf("n2", { term: 4, log: [4] }).reads(1, 2)
    expect(node.sent).toEqual([["n2", Build.readIndex({ term: 4, requestId: 0 })]])
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 1 }))
    expect(node.actions).toEqual([confirmed([1, 2], 1)])
    expect(node.state.commitIndex).toBe(1)
  })

  it("a follower commits only verified entries, however high the read index is", () => {
    const node = followerOf("n2", { term: 4, log: [4] }).reads(1)
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 9 }))
    expect(node.actions).toEqual([confirmed([1], 9)])
    expect(node.state.commitIndex).toBe(1)
  })

  it("a read index commits no entry of a log that this leader has not verified", () => {
    const node = follower({ term: 4, log: [1, 2] })
    node.receives("n2", Build.appendEntries({ term: 4, prev: { index: 2, term: 3 } })).reads(1)
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 2 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("a follower repeats its request with the same id, because the request may be lost", () => {
    const node = followerOf("n2", { term: 4 }).reads(1).happens({ _tag: "ReadRetryDue" })
    expect(node.sent).toEqual([["n2", Build.readIndex({ term: 4, requestId: 0 })]])
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 0 }))
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 0 }))
    expect(node.actions).toEqual([])
    expect(question(node.happens({ _tag: "ReadRetryDue" }))).toEqual([])
  })

  it("a node without a leader refuses reads", () => {
    for (const node of [follower({ term: 4 }), candidate({ term: 4 })]) {
      expect(node.reads(1).actions).toEqual([{ _tag: "ReadsRefused", readIds: [1] }])
    }
  })

  it("a follower that loses its leader refuses its waiting reads and ignores a late reply", () => {
    const node = followerOf("n2", { term: 4 }).reads(1).timesOut()
    expect(node.actionsOf("ReadsRefused")).toEqual([{ _tag: "ReadsRefused", readIds: [1] }])
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 0 }))
    expect(node.actions).toEqual([])
  })

  it("a reply to a request from before a restart confirms no read from after the restart", () => {
    const node = followerOf("n2", { term: 4 }).reads(1).crashesAndRestarts()
    node.receives("n2", Build.appendEntries({ term: 4, prev: Build.start })).reads(2)
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 0 }))
    expect(node.actions).toEqual([])
  })

  it("the leader replies to a read request after a round, and only once if the request is repeated meanwhile", () => {
    const node = settledLeader({ term: 4, voters: 5 })
    const ask = Build.readIndex({ term: 4, requestId: 7 })
    node.receives("n3", ask).receives("n3", ask)
    expect(node.sent).toEqual([])
    node.receives("n2", roundReply({ round: 1 }))
    expect(node.sent).toEqual([["n3", Build.readIndexReply({ term: 4, requestId: 7, readIndex: 1 })]])
  })

  it("the leader identifies repeated read requests by their sender and id", () => {
    const node = settledLeader({ term: 4, voters: 5 })
    const asks = (from: string, requestId: number) =>
      node.receives(from, Build.readIndex({ term: 4, requestId }))
    asks("n3", 7)
    asks("n3", 7)
    asks("n3", 8)
    asks("n4", 7)
    node.receives("n2", roundReply({ round: 3 }))
    const reply = (requestId: number) => Build.readIndexReply({ term: 4, requestId, readIndex: 1 })
    expect(node.sent).toEqual([
      ["n3", reply(7)],
      ["n3", reply(8)],
      ["n4", reply(7)]
    ])
  })

  it("a read request counts as an answer of its sender, so that a leader of three voters replies immediately", () => {
    const node = settledLeader({ term: 4 })
    node.replicatesTo("n2")
    node.receives("n3", Build.readIndex({ term: 4, requestId: 7 }))
    expect(node.sent).toEqual([["n3", Build.readIndexReply({ term: 4, requestId: 7, readIndex: 1 })]])
    expect(node.replicatesTo("n2")).toEqual([])
  })

  it("a new leader replies to a read request only after its first commit", () => {
    const node = leader({ term: 4, log: [1, 1] })
    node.receives("n3", Build.readIndex({ term: 4, requestId: 7 }))
    expect(node.sent).toEqual([])
    node.receives("n2", Build.accepted({ term: 4, match: 3 }))
    expect(node.sent).toEqual([["n3", Build.readIndexReply({ term: 4, requestId: 7, readIndex: 3 })]])
  })

  it("a read request does not confirm other reads, which may have begun after it was sent", () => {
    const node = settledLeader({ term: 4, voters: 5 }).reads(1)
    node.receives("n3", Build.readIndex({ term: 4, requestId: 7 }))
    node.receives("n2", roundReply({ round: 2 }))
    expect(node.actionsOf("ReadsConfirmed")).toEqual([])
    expect(node.sent).toEqual([["n3", Build.readIndexReply({ term: 4, requestId: 7, readIndex: 1 })]])
    node.receives("n4", roundReply({ round: 1 }))
    expect(node.actions).toEqual([confirmed([1], 1)])
  })

  it("a learner's read request does not count for the quorum", () => {
    const node = settledLeader({ term: 4, learners: 1 })
    node.receives("n4", Build.readIndex({ term: 4, requestId: 7 }))
    expect(node.sent).toEqual([])
    node.receives("n2", roundReply({ round: 1 }))
    expect(node.sent).toEqual([["n4", Build.readIndexReply({ term: 4, requestId: 7, readIndex: 1 })]])
  })

  it("only the leader of the follower's term answers", () => {
    const ask = Build.readIndex({ term: 3, requestId: 7 })
    expect(settledLeader({ term: 4 }).receives("n3", ask).sent).toEqual([])
    expect(followerOf("n2", { term: 3 }).receives("n3", ask).sent).toEqual([])
  })
})

describe("a read that cannot be confirmed ends", () => {
  const shortTimeout = { config: { requestTimeoutMillis: 60, checkQuorum: false } }

  it("a leader without CheckQuorum refuses a read that no quorum confirms within the request timeout", () => {
    const node = settledLeader({ term: 4, ...shortTimeout })
      .reads(1)
      .waits(30)
      .reads(2)
      .waits(29)
      .heartbeatDue()
    expect(node.actions).toEqual([])
    node.waits(1).heartbeatDue()
    expect(node.actions).toEqual([{ _tag: "ReadsRefused", readIds: [1] }])
    node.receives("n2", roundReply({ round: 2 }))
    expect(node.actions).toEqual([confirmed([2], 1)])
  })

  it("a follower refuses a read if its leader does not reply within the request timeout", () => {
    const node = followerOf("n2", { term: 4, ...shortTimeout })
      .reads(1)
      .waits(59)
      .happens({ _tag: "ReadRetryDue" })
    expect(node.sent).toEqual([["n2", Build.readIndex({ term: 4, requestId: 0 })]])
    node.waits(1).happens({ _tag: "ReadRetryDue" })
    expect(node.actions).toEqual([{ _tag: "ReadsRefused", readIds: [1] }])
    node.receives("n2", Build.readIndexReply({ term: 4, requestId: 0, readIndex: 0 }))
    expect(node.actions).toEqual([])
  })
})
