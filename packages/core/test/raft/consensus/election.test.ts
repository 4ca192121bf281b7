/**
 * Tests terms, elections and votes (paper, sections 5.1, 5.2 and 5.4.1), and leader stickiness, with which a
 * node that has a leader ignores candidates (thesis, section 4.2.3).
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). By default the voters are n1 to n3. A log is written as the list of its entries' terms.
 *
 * The clock starts at 0. The election timeout, t, is 100 ms, and the heartbeat interval 20 ms. `waits` only
 * moves the clock, whereas `timesOut` moves it to the election deadline and fires the timer. `node.jitter`
 * stands for the random number in [0, 1) from which deadlines are drawn, and is 0 unless a test sets it.
 */
import { describe, expect, it } from "vitest"
import * as NodeState from "../../../src/internal/raft/consensus/NodeState.ts"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20

/** A heartbeat from the leader of `term`, for a follower whose log is empty. */
const heartbeatOf = ({ term }: { term: number }) =>
  Build.appendEntries({ term, prev: Build.beforeFirstEntry })

const withoutPreVote = { config: { preVote: false } }

/** A membership with these voters. A joint one without outgoing voters needs only their majority. */
const withVoters = (voters: ReadonlyArray<string>) => Build.joint({ voters, outgoing: [] })

/** A membership in which n1 is a learner. */
const asLearner = {
  _tag: "Simple",
  voters: [Build.voter("n2"), Build.voter("n3")],
  learners: [Build.voter("n1")]
} as const

describe("terms (section 5.1)", () => {
  it("a node starts as a follower without a leader, with the term and vote of its disk", () => {
    const node = follower({ term: 7, votedFor: "n2", log: [1, 7] })
    expect(node.role).toBe("Follower")
    expect(NodeState.leaderOf(node.state)).toBe(null)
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
    node.receives("n2", Build.appendEntries({ term: 4, prev: Build.beforeFirstEntry, entries: [4, 4] }))
    expect(node.sent).toEqual([["n2", Build.staleTerm(5)]])
    // The append has neither changed the log nor postponed the election.
    expect(node.log).toEqual([1])
    expect(node.electionDeadlineMillis).toBe(electionTimeoutMillis)
  })

  it("replies of an old term change nothing", () => {
    const node = candidate({ term: 5 })
    const before = node.state
    node.receives("n2", Build.voteReply({ term: 4, granted: true }))
    expect(node.state).toBe(before)
  })
})

describe("the election timer (section 5.2)", () => {
  it("a node without a leader draws a new election timeout from [t, 2t) each time", () => {
    const node = follower({ term: 3 })
    expect(node.electionDeadlineMillis).toBe(electionTimeoutMillis)
    // Each timeout lasts t * (1 + jitter).
    node.jitter = 0.5
    node.timesOut()
    expect(node.electionDeadlineMillis - node.nowMillis).toBe(150)
    node.jitter = 0.99
    node.timesOut()
    expect(node.electionDeadlineMillis - node.nowMillis).toBe(199)
  })

  // To avoid split votes, the followers of a leader take turns. Each waits t, plus one _slot_ for each other
  // follower that comes before it, here in the order of their ids. A slot is normally a heartbeat interval.
  // n00 and n01 come before n1, but the leader has no slot.
  it.each([
    { leaderId: "n00", slotsBefore: 1 },
    { leaderId: "n5", slotsBefore: 2 }
  ])(
    "a follower of $leaderId waits for $slotsBefore other slots, and times out in the first half of its own",
    ({ leaderId, slotsBefore }) => {
      const slotMillis = 10
      const slotStartMillis = electionTimeoutMillis + slotsBefore * slotMillis
      const membership = withVoters(["n00", "n01", "n1", "n2", "n3", "n4", "n5"])
      const node = follower({ term: 3, membership, config: { heartbeatIntervalMillis: slotMillis } })

      node.jitter = 0
      node.receives(leaderId, heartbeatOf({ term: 3 }))
      expect(node.electionDeadlineMillis).toBe(slotStartMillis)

      // The highest jitter gives the last millisecond of the slot's first half.
      node.jitter = 0.99
      node.receives(leaderId, heartbeatOf({ term: 3 }))
      expect(node.electionDeadlineMillis).toBe(slotStartMillis + slotMillis / 2 - 1)
    }
  )

  it("with many voters the slots shrink, so that the last follower still times out before 2t", () => {
    // The ids m10 to m49 all come before n1.
    const voters = Array.from({ length: 40 }, (_, at) => `m${10 + at}`)
    const node = follower({ term: 3, membership: withVoters([...voters, "n1"]) })
    node.jitter = 0.99
    node.receives("m10", heartbeatOf({ term: 3 }))
    expect(node.electionDeadlineMillis).toBeGreaterThan(1.9 * electionTimeoutMillis)
    expect(node.electionDeadlineMillis).toBeLessThan(2 * electionTimeoutMillis)
  })

  it("an election timer that fires before the current deadline changes nothing", () => {
    const node = followerOf("n2", { term: 3 }).waits(electionTimeoutMillis - 1)
    const before = node.state
    expect(node.happens({ _tag: "ElectionDue" }).state).toBe(before)
  })

  it("a heartbeat of the leader postpones the election timeout, but one of an old term does not", () => {
    const node = followerOf("n2", { term: 3 }).waits(50)
    node.receives("n2", heartbeatOf({ term: 3 }))
    expect(node.electionDeadlineMillis).toBe(50 + electionTimeoutMillis)
    node.waits(50).receives("n3", heartbeatOf({ term: 2 }))
    expect(node.electionDeadlineMillis).toBe(50 + electionTimeoutMillis)
  })
})

describe("candidates (section 5.2)", () => {
  it("a follower without messages for an election timeout increments its term, votes for itself and requests all votes", () => {
    const node = follower({ term: 3, log: [1, 3], ...withoutPreVote }).timesOut()
    expect(node.role).toBe("Candidate")
    expect(node.state.currentTerm).toBe(4)
    expect(node.state.votedFor).toBe("n1")
    // The request carries the candidate's wall clock, and one election timeout has passed.
    const request = {
      ...Build.requestVote({ term: 4, last: { index: 2, term: 3 } }),
      wallMillis: electionTimeoutMillis
    }
    expect(node.voteRequestFor("n2")).toEqual(request)
    expect(node.voteRequestFor("n3")).toEqual(request)
  })

  it.each([
    { voters: 2, others: 1 },
    { voters: 3, others: 1 },
    { voters: 4, others: 2 },
    { voters: 5, others: 2 },
    { voters: 6, others: 3 },
    { voters: 7, others: 3 }
  ])(
    "with $voters voters, a candidate wins with the votes of $others others, and no fewer",
    ({ voters, others }) => {
      const node = candidate({ term: 4, voters })
      const vote = Build.voteReply({ term: 4, granted: true })
      const supporters = Array.from({ length: others }, (_, at) => `n${at + 2}`)
      const lastSupporter = supporters.pop()!
      for (const peer of supporters) node.receives(peer, vote)
      // If n2 has already voted, its repeated vote must not make up for the missing one.
      if (others > 1) node.receives("n2", vote)
      expect(node.role).toBe("Candidate")
      node.receives(lastSupporter, vote)
      expect(node.role).toBe("Leader")
    }
  )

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
    // n4 and n5 are the learners, and the third is not a member.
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
      Build.appendEntries({ term: 4, prev: Build.beforeFirstEntry, entries: [4] })
    )
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: "n3" })
    expect(node.state.votedFor).toBe("n1")
    // The reply carries the node's wall clock, which advanced by a timeout when it became a candidate.
    expect(node.sent).toEqual([
      ["n3", { ...Build.accepted({ term: 4, match: 1 }), wallMillis: electionTimeoutMillis }]
    ])
  })

  it("a leader drops an append from another node that claims to lead its term (Election Safety)", () => {
    const node = leader({ term: 4 })
    node.receives("n2", heartbeatOf({ term: 4 }))
    expect(node.role).toBe("Leader")
    expect(node.actionsOf("MessageDropped")).toMatchObject([{ reason: "Impossible" }])
  })
})

describe("nodes that are not voters", () => {
  it.each([
    ["learner", asLearner],
    ["non-member", Build.joint({ voters: ["n2"], outgoing: ["n3"] })]
  ])("a %s does not become a candidate after a timeout, but restarts its timer", (_, membership) => {
    const node = follower({ term: 3, membership })
    node.timesOut()
    expect(node.role).toBe("Follower")
    expect(node.electionDeadlineMillis).toBe(2 * electionTimeoutMillis)
  })

  // Candidates ask only voters, so the node is a voter in this candidate's configuration. The candidate may
  // need its vote, and will never get it. If the learner did not campaign, there might never be a leader.
  describe("a learner that a candidate asks for its vote", () => {
    // The candidate's log is [1, 1].
    const last = { index: 2, term: 1 }
    const preVote = Build.preVote({ term: 4, last })
    const withNewerLog = { term: 3, log: [1, 2], membership: asLearner }

    it("starts an election itself if its own log is newer", () => {
      expect(follower(withNewerLog).receives("n3", preVote).role).toBe("PreCandidate")
    })

    it("starts an election in the term after the candidate's if its log is newer, and pre-votes are off", () => {
      const node = follower({ ...withNewerLog, ...withoutPreVote })
      node.receives("n3", Build.requestVote({ term: 4, last }))
      expect([node.role, node.state.currentTerm]).toEqual(["Candidate", 5])
    })

    it("stays a follower if its log is the same as the candidate's", () => {
      expect(follower({ ...withNewerLog, log: [1, 1] }).receives("n3", preVote).role).toBe("Follower")
    })

    it("stays a follower if it has a leader, although its log is newer", () => {
      expect(followerOf("n2", withNewerLog).receives("n3", preVote).role).toBe("Follower")
    })
  })

  it.each([
    ["learner", asLearner],
    ["non-member", { _tag: "Simple", voters: ["n2", "n3", "n4"].map(Build.voter), learners: [] } as const]
  ])(
    "a %s that hears nothing for a timeout forgets its leader, and refuses its waiting reads",
    (_, membership) => {
      const readId = 7
      const node = followerOf("n2", { term: 3, membership }).reads(readId)
      expect(NodeState.leaderOf(node.state)).toBe("n2")
      node.timesOut()
      expect([node.role, NodeState.leaderOf(node.state)]).toEqual(["Follower", null])
      expect(node.actionsOf("ReadsRefused")).toHaveLength(1)

      // The leader's next heartbeat makes it known again.
      node.receives("n2", heartbeatOf({ term: 3 }))
      expect(NodeState.leaderOf(node.state)).toBe("n2")
    }
  )
})

describe("voting (sections 5.2 and 5.4.1)", () => {
  /** The vote request of a candidate with this term and log. */
  const requestOf = ({ term, log }: { term: number; log: ReadonlyArray<number> }) =>
    Build.requestVote({ term, last: { index: log.length, term: log[log.length - 1] ?? 0 } })

  it("a node votes for the first candidate of a term, and again only for the same candidate", () => {
    const node = follower({ term: 3 }).receives("n2", requestOf({ term: 4, log: [] }))
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
    node.receives("n3", requestOf({ term: 4, log: [] }))
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 4, granted: false })]])
    node.receives("n2", requestOf({ term: 4, log: [] }))
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
  })

  it("a candidate and a leader refuse votes in their term, because they have voted for themselves", () => {
    for (const node of [candidate({ term: 4 }), leader({ term: 4 })]) {
      node.receives("n2", requestOf({ term: 4, log: [3, 3, 3, 3] }))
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
  ])(
    "a voter with the log $mine votes for a candidate with $other: $granted, because $reason",
    ({ mine, other, granted }) => {
      const node = follower({ term: 3, log: mine }).receives("n2", requestOf({ term: 4, log: other }))
      expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted })]])
      expect(node.state.votedFor).toBe(granted ? "n2" : null)
    }
  )

  it("a node that grants a vote postpones its own election timeout", () => {
    const node = follower({ term: 3 })
      .waits(60)
      .receives("n2", requestOf({ term: 4, log: [] }))
    expect(node.electionDeadlineMillis).toBe(60 + electionTimeoutMillis)
  })

  it("a node that refuses a vote does not postpone its election timeout, however high the candidate's term is", () => {
    const node = follower({ term: 3, log: [3] })
      .waits(60)
      .receives("n2", requestOf({ term: 9, log: [2, 2] }))
    expect(node.state.currentTerm).toBe(9)
    expect(node.electionDeadlineMillis).toBe(electionTimeoutMillis)
  })

  it("a node that has refused a candidate with a higher term and an old log can win the next term", () => {
    const node = follower({ term: 3, log: [3], ...withoutPreVote })
      .waits(60)
      .receives("n2", requestOf({ term: 9, log: [2, 2] }))
    node.timesOut().receives("n3", Build.voteReply({ term: 10, granted: true }))
    expect([node.role, node.state.currentTerm]).toEqual(["Leader", 10])
  })

  it("a pre-candidate grants a vote, because it has not voted yet", () => {
    const node = preCandidate({ term: 4 }).receives("n2", requestOf({ term: 4, log: [] }))
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 4, granted: true })]])
  })
})

describe("leader stickiness (thesis, section 4.2.3)", () => {
  /** A request that only stickiness can refuse, because its term and its log are ahead of the node's. */
  const voteRequest = Build.requestVote({ term: 9, last: { index: 9, term: 8 } })

  it("a candidate is ignored within an election timeout of the leader's last message", () => {
    const node = followerOf("n2", { term: 3 }).waits(electionTimeoutMillis - 1)
    const before = node.state
    node.receives("n3", voteRequest)
    expect(node.state).toBe(before)
    expect(node.sent).toEqual([])
    node.waits(1).receives("n3", voteRequest)
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 9, granted: true })]])
  })

  it("a leader ignores a candidate until no quorum has answered for an election timeout, and then steps down", () => {
    // The election counts as the quorum's last answer.
    const node = leader({ term: 3 })
      .waits(electionTimeoutMillis - 1)
      .receives("n3", voteRequest)
    expect(node.role).toBe("Leader")
    node.waits(1).receives("n3", voteRequest)
    expect(node.role).toBe("Follower")
  })

  it("a follower immediately grants a vote for a leadership transfer (thesis, section 3.10)", () => {
    const node = followerOf("n2", { term: 3 }).receives("n3", { ...voteRequest, leadershipTransfer: true })
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 9, granted: true })]])
  })

  it("a follower that is disconnected from its leader starts an election and grants votes", () => {
    // n1 is the first of the followers, so it does not wait.
    const node = followerOf("n0", { term: 3, membership: withVoters(["n0", "n1", "n2"]) }).waits(10)
    node.happens({ _tag: "PeerLost", peer: Build.id("n0") })
    expect(node.role).toBe("PreCandidate")
    node.receives("n2", voteRequest)
    expect(node.sent).toEqual([["n2", Build.voteReply({ term: 9, granted: true })]])
  })

  it("followers that are disconnected from their leader at the same time start elections one after the other", () => {
    // Of the followers n1 and n3, n1 comes first, and starts at once.
    const first = followerOf("n2", { term: 3 }).happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(first.role).toBe("PreCandidate")

    // Of the followers n0 and n1, it comes second. It waits a fifth of a heartbeat interval, and votes for
    // n0.
    const second = followerOf("n2", { term: 3, membership: withVoters(["n0", "n1", "n2"]) })
    second.happens({ _tag: "PeerLost", peer: Build.id("n2") })
    expect(second.role).toBe("Follower")
    expect(second.electionDeadlineMillis).toBe(heartbeatMillis / 5)
    second.receives("n0", voteRequest)
    expect(second.sent).toEqual([["n0", Build.voteReply({ term: 9, granted: true })]])
  })

  it("a lost connection to a peer that is not the leader changes nothing", () => {
    const node = followerOf("n2", { term: 3 }).waits(10)
    const before = node.state
    expect(node.happens({ _tag: "PeerLost", peer: Build.id("n3") }).state).toBe(before)
  })

  it("without CheckQuorum a follower votes although it has a leader, because a leader that cannot receive would never step down", () => {
    const node = followerOf("n2", { term: 3, config: { checkQuorum: false } }).receives("n3", voteRequest)
    expect(node.sent).toEqual([["n3", Build.voteReply({ term: 9, granted: true })]])
  })
})
