/**
 * Elections (paper, sections 5.1, 5.2 and 5.4.1; leader stickiness, thesis, section 4.2.3).
 */
import { describe, expect, it } from "vitest"
import * as NodeState from "../../../src/internal/raft/consensus/NodeState.ts"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

const withoutPreVote = { config: { preVote: false } }

const threeOf = (voters: ReadonlyArray<string>) => Build.joint({ voters, outgoing: [] })

describe("terms (section 5.1)", () => {
  it("a node starts as a follower without a leader, with the term and vote of its disk", () => {
    const node = follower({ term: 7, votedFor: "n2", log: [1, 7] })
    expect(node.role).toBe("Follower")
    expect(node.state.currentTerm).toBe(7)
    expect(node.state.votedFor).toBe("n2")
    expect(node.state.commitIndex).toBe(0)
  })

  it.each([
    ["follower", follower],
    ["pre-candidate", preCandidate],
    ["candidate", candidate],
    ["leader", leader]
  ])("a %s that receives a higher term becomes a follower without a vote in that term", (_, make) => {
    const node = make({ term: 3 }).receives("n2", Build.accepted({ term: 9, match: 0 }))
    expect(node.role).toBe("Follower")
    expect(node.state.currentTerm).toBe(9)
    expect(node.state.votedFor).toBe(null)
    expect(node.actionsOf("Persist").map((write) => write.hardState)).toEqual([
      { currentTerm: 9, votedFor: null }
    ])
  })

  it("requests of an old term are refused with the current term", () => {
    const node = follower({ term: 5, log: [1] })
    node.receives("n2", Build.requestVote({ term: 4, last: { index: 9, term: 4 } }))
    expect(node.sent).toEqual([["n2", Build.staleTerm(5)]])
    node.receives("n2", Build.appendEntries({ term: 4, prev: Build.start, entries: [4, 4] }))
    expect(node.sent).toEqual([["n2", Build.staleTerm(5)]])
    expect(node.log).toEqual([1])
    expect(node.electionDeadlineMillis).toBe(100)
  })

  it("replies of an old term change nothing", () => {
    const node = candidate({ term: 5 })
    const before = node.state
    node.receives("n2", Build.voteReply({ term: 4, granted: true }))
    expect(node.state).toBe(before)
  })
})

describe("candidates (section 5.2)", () => {
  it("a follower without messages for an election timeout increments its term, votes for itself and requests all votes", () => {
    const node = follower({ term: 3, log: [1, 3], ...withoutPreVote }).timesOut()
    expect(node.role).toBe("Candidate")
    expect(node.state.currentTerm).toBe(4)
    expect(node.state.votedFor).toBe("n1")
    expect(node.requestsTo("n2")).toEqual({
      ...Build.requestVote({ term: 4, last: { index: 2, term: 3 } }),
      wallMillis: 100
    })
    expect(node.requestsTo("n3")).toEqual({
      ...Build.requestVote({ term: 4, last: { index: 2, term: 3 } }),
      wallMillis: 100
    })
  })

  it("a node without a leader draws a new election timeout from [t, 2t) each time", () => {
    const node = follower({ term: 3 })
    expect(node.electionDeadlineMillis).toBe(100)
    node.jitter = 0.5
    node.timesOut()
    expect(node.electionDeadlineMillis).toBe(100 + 150)
    node.jitter = 0.99
    node.timesOut()
    expect(node.electionDeadlineMillis).toBe(250 + 199)
  })

  it("the followers of a leader have election timeouts one after the other, each in the first half of its own turn", () => {
    // n1 is the third of seven voters, ordered by id, and the second if a voter before it is the leader.
    const membership = threeOf(["n00", "n01", "n1", "n2", "n3", "n4", "n5"])
    for (const { lead, turn } of [
      { lead: "n00", turn: 1 },
      { lead: "n5", turn: 2 }
    ]) {
      const node = follower({ term: 3, membership, config: { heartbeatIntervalMillis: 10 } })
      for (const [jitter, part] of [
        [0, 0],
        [0.99, 4]
      ] as const) {
        node.jitter = jitter
        node.receives(lead, Build.appendEntries({ term: 3, prev: Build.start }))
        expect(node.electionDeadlineMillis, lead).toBe(100 + turn * 10 + part)
      }
    }
  })

  it("all turns fit into [t, 2t), however many voters there are", () => {
    const voters = Array.from({ length: 40 }, (_, at) => `m${10 + at}`)
    const node = follower({ term: 3, membership: threeOf([...voters, "n1"]) })
    node.jitter = 0.99
    node.receives("m10", Build.appendEntries({ term: 3, prev: Build.start }))
    expect(node.electionDeadlineMillis).toBeGreaterThan(190)
    expect(node.electionDeadlineMillis).toBeLessThan(200)
  })

  it("an election timer that fires before the current deadline changes nothing", () => {
    const node = followerOf("n2", { term: 3 }).waits(99)
    const before = node.state
    expect(node.happens({ _tag: "ElectionDue" }).state).toBe(before)
  })

  it("a heartbeat of the leader postpones the election timeout, but one of an old term does not", () => {
    const node = followerOf("n2", { term: 3 }).waits(50)
    node.receives("n2", Build.appendEntries({ term: 3, prev: Build.start }))
    expect(node.electionDeadlineMillis).toBe(150)
    node.waits(50).receives("n3", Build.appendEntries({ term: 2, prev: Build.start }))
    expect(node.electionDeadlineMillis).toBe(150)
  })

  it("a candidate wins with a majority of the votes, and not with one vote less", () => {
    for (const [voters, others] of [
      [2, 1],
      [3, 1],
      [4, 2],
      [5, 2],
      [6, 3],
      [7, 3]
    ] as const) {
      const node = candidate({ term: 4, voters })
      for (let peer = 2; peer < 1 + others; peer++) {
        node.receives(`n${peer}`, Build.voteReply({ term: 4, granted: true }))
      }
      // The same vote twice is one vote.
      if (others > 1) node.receives("n2", Build.voteReply({ term: 4, granted: true }))
      expect(node.role, `${voters} voters, ${others} votes`).toBe("Candidate")
      node.receives(`n${1 + others}`, Build.voteReply({ term: 4, granted: true }))
      expect(node.role, `${voters} voters, ${others + 1} votes`).toBe("Leader")
    }
  })

  it("a single voter elects itself as soon as its vote is durable", () => {
    const node = follower({ term: 3, log: [3], voters: 1 })
      .withSlowDisk()
      .timesOut()
    expect(node.role).toBe("Candidate")
    node.persists()
    expect(node.role).toBe("Leader")
    expect(node.log).toEqual([3, 4])
  })

  it("votes of learners and non-members do not count", () => {
    const node = candidate({ term: 4, learners: 2 })
    for (const other of ["n4", "n5", "stranger"]) {
      node.receives(other, Build.voteReply({ term: 4, granted: true }))
    }
    expect(node.role).toBe("Candidate")
  })

  it("in a joint membership a candidate needs a majority of both sets (section 6)", () => {
    const node = follower({
      term: 3,
      membership: Build.joint({ voters: ["n1", "n2", "n3"], outgoing: ["n1", "n4", "n5"] }),
      ...withoutPreVote
    }).timesOut()
    node.receives("n2", Build.voteReply({ term: 4, granted: true }))
    node.receives("n3", Build.voteReply({ term: 4, granted: true }))
    expect(node.role).toBe("Candidate")
    node.receives("n4", Build.voteReply({ term: 4, granted: true }))
    expect(node.role).toBe("Leader")
  })

  it("a learner does not become a candidate after a timeout", () => {
    const node = follower({ term: 3, membership: Build.joint({ voters: ["n2"], outgoing: ["n3"] }) })
    node.timesOut()
    expect(node.role).toBe("Follower")
    expect(node.electionDeadlineMillis).toBe(200)
  })

  it("a learner becomes a candidate when it refuses one with an older log, unless it has a leader", () => {
    const { voters } = Build.membership({ voters: 3 })
    const membership = { _tag: "Simple", voters: voters.slice(1), learners: voters.slice(0, 1) } as const
    const last = { index: 2, term: 1 }
    const asked = (log: ReadonlyArray<number>, make = follower) =>
      make({ term: 3, log, membership }).receives("n3", Build.preVote({ term: 4, last })).role
    expect(asked([1, 2])).toBe("PreCandidate")
    expect(asked([1, 1])).toBe("Follower")
    expect(asked([1, 2], (given) => followerOf("n2", given))).toBe("Follower")
    const node = follower({ term: 3, log: [1, 2], membership, ...withoutPreVote })
    node.receives("n3", Build.requestVote({ term: 4, last }))
    expect([node.role, node.state.currentTerm]).toEqual(["Candidate", 5])
  })

  it("a learner that hears nothing for a timeout no longer knows a leader, and refuses its reads", () => {
    const voters = Build.membership({ voters: 4 }).voters.slice(1)
    const membership = { _tag: "Simple", voters, learners: [] } as const
    const node = followerOf("n2", { term: 3, membership }).reads(7)
    expect(NodeState.leaderOf(node.state)).toBe("n2")
    node.timesOut()
    expect([node.role, NodeState.leaderOf(node.state)]).toEqual(["Follower", null])
    expect(node.actionsOf("ReadsRefused")).toHaveLength(1)
    node.receives("n2", Build.appendEntries({ term: 3, prev: Build.start }))
    expect(NodeState.leaderOf(node.state)).toBe("n2")
  })

  it("a split vote ends with a new election in a new term", () => {
    const node = candidate({ term: 4 }).receives("n2", Build.voteReply({ term: 4, granted: false }))
    node.receives("n3", Build.voteReply({ term: 4, granted: false }))
    expect(node.role).toBe("Candidate")
    node.timesOut()
    expect(node.role).toBe("PreCandidate")
    node.receives("n2", Build.preVoteReply({ term: 4, requestedTerm: 5, granted: true }))
    expect([node.role, node.state.currentTerm]).toEqual(["Candidate", 5])
  })

  it("a candidate that receives an append from the leader of its term becomes a follower", () => {
    const node = candidate({ term: 4 }).receives(
      "n3",
      Build.appendEntries({ term: 4, prev: Build.start, entries: [4] })
    )
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: "n3" })
    expect(node.state.votedFor).toBe("n1")
    expect(node.sent).toEqual([["n3", { ...Build.accepted({ term: 4, match: 1 }), wallMillis: 100 }]])
  })

  it("a leader drops an append from another node that claims to lead its term (Election Safety)", () => {
    const node = leader({ term: 4 })
    node.receives("n2", Build.appendEntries({ term: 4, prev: Build.start }))
    expect([node.role, node.actionsOf("MessageDropped")]).toMatchObject([
      "Leader",
      [{ reason: "Impossible" }]
    ])
  })
})

describe("voting (sections 5.2 and 5.4.1)", () => {
  const ask = (term: number, log: ReadonlyArray<number>) =>
    Build.requestVote({ term, last: { index: log.length, term: log[log.length - 1] ?? 0 } })

  it("a node votes for the first candidate of a term, and again only for the same candidate", () => {
    const node = follower({ term: 3 }).receives("n2", ask(4, []))
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
    node.receives("n3", ask(4, []))
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 4, granted: false })]])
    node.receives("n2", ask(4, []))
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
  })

  it("a candidate and a leader refuse votes in their term, because they have voted for themselves", () => {
    for (const node of [candidate({ term: 4 }), leader({ term: 4 })]) {
      node.receives("n2", ask(4, [3, 3, 3, 3]))
      expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: false })]])
    }
  })

  it.each([
    { mine: [1, 1], other: [1, 1], granted: true, reason: "the logs are the same" },
    { mine: [1, 1], other: [1, 1, 1], granted: true, reason: "the other is longer" },
    { mine: [1, 1, 1], other: [1, 1], granted: false, reason: "the other is shorter" },
    {
      mine: [1, 1, 1, 1],
      other: [1, 2],
      granted: true,
      reason: "the other ends in a later term, though shorter"
    },
    {
      mine: [1, 2],
      other: [1, 1, 1, 1],
      granted: false,
      reason: "the other ends in an earlier term, though longer"
    },
    { mine: [], other: [], granted: true, reason: "both are empty" },
    { mine: [1], other: [], granted: false, reason: "the other is empty" }
  ])("a voter with log $mine grants $other a vote: $granted, $reason", ({ mine, other, granted }) => {
    const node = follower({ term: 3, log: mine }).receives("n2", ask(4, other))
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted })]])
    expect(node.state.votedFor).toBe(granted ? "n2" : null)
  })

  it("a node that grants a vote postpones its own election timeout", () => {
    const node = follower({ term: 3 }).waits(60).receives("n2", ask(4, []))
    expect(node.electionDeadlineMillis).toBe(160)
  })

  it("a node that refuses a vote does not postpone its election timeout, however high the candidate's term is", () => {
    const node = follower({ term: 3, log: [3] })
      .waits(60)
      .receives("n2", ask(9, [2, 2]))
    expect(node.state.currentTerm).toBe(9)
    expect(node.electionDeadlineMillis).toBe(100)
  })

  it("a candidate with a higher term and an old log does not prevent the election of an up-to-date node", () => {
    const node = follower({ term: 3, log: [3], ...withoutPreVote })
      .waits(60)
      .receives("n2", ask(9, [2, 2]))
    node.timesOut().receives("n3", Build.voteReply({ term: 10, granted: true }))
    expect([node.role, node.state.currentTerm]).toEqual(["Leader", 10])
  })

  it("a pre-candidate grants a vote, because it has not voted yet", () => {
    const node = preCandidate({ term: 4 }).receives("n2", ask(4, []))
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
  })
})

describe("leader stickiness (thesis, section 4.2.3)", () => {
  const ask = Build.requestVote({ term: 9, last: { index: 9, term: 8 } })

  it("a candidate is ignored within an election timeout of the leader's last message", () => {
    const node = followerOf("n2", { term: 3 }).waits(99)
    const before = node.state
    node.receives("n3", ask)
    expect(node.state).toBe(before)
    expect(node.sent).toEqual([])
    node.waits(1).receives("n3", ask)
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 9, granted: true })]])
  })

  it("a leader ignores a candidate while a quorum answers, and steps down for it when none does", () => {
    const node = leader({ term: 3 }).waits(99).receives("n3", ask)
    expect(node.role).toBe("Leader")
    node.waits(1).receives("n3", ask)
    expect(node.role).toBe("Follower")
  })

  it("a follower immediately grants a vote for a leadership transfer (thesis, section 3.10)", () => {
    const node = followerOf("n2", { term: 3 }).receives("n3", { ...ask, leadershipTransfer: true })
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 9, granted: true })]])
  })

  it("a follower that is disconnected from its leader starts an election and grants votes", () => {
    const node = followerOf("n0", { term: 3, membership: threeOf(["n0", "n1", "n2"]) }).waits(10)
    node.happens({ _tag: "PeerLost", peer: Build.id("n0") })
    expect(node.role).toBe("PreCandidate")
    node.receives("n2", ask)
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 9, granted: true })]])
  })

  it("followers that are disconnected from their leader at the same time start elections one after the other", () => {
    const first = followerOf("n2", { term: 3 }).happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(first.role).toBe("PreCandidate")
    const membership = threeOf(["n0", "n1", "n2"])
    const second = followerOf("n2", { term: 3, membership })
    second.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(second.role).toBe("Follower")
    expect(second.electionDeadlineMillis).toBe(second.state.config.heartbeatIntervalMillis / 5)
    second.receives("n0", ask)
    expect(second.sent).toEqual([["n0", Build.voteReply({ term: 9, granted: true })]])
  })

  it("a lost connection to a peer that is not the leader changes nothing", () => {
    const node = followerOf("n2", { term: 3 }).waits(10)
    const before = node.state
    expect(node.happens({ _tag: "PeerLost", peer: Build.id("n3") }).state).toBe(before)
  })

  it("without CheckQuorum a follower votes although it has a leader, because that may be unable to receive", () => {
    const node = followerOf("n2", { term: 3, config: { checkQuorum: false } }).receives("n3", ask)
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 9, granted: true })]])
  })
})
