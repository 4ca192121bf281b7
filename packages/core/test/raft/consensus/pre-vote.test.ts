/**
 * Tests pre-votes, with which a _pre-candidate_ asks whether it could win before it raises its term (thesis,
 * section 9.6; `raft/consensus/Election`). Other section numbers are those of the Raft paper.
 *
 * The real rules run on the single node n1 of `Harness.ts`, which starts at time 0. The test delivers its
 * peers' messages and moves its clock. Unless a test says otherwise, the voters are n1, n2 and n3. A log is
 * written as the list of its entries' terms.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

// The harness's settings.
const electionTimeoutMillis = 100
const heartbeatMillis = 20

/** The request of a node that has this log, and would begin `term`. */
const preVoteFor = (term: number, log: ReadonlyArray<number> = []) =>
  Build.preVote({ term, last: { index: log.length, term: log[log.length - 1] ?? 0 } })

interface ReplyTerms {
  /** The current term of the node that replies. */
  readonly voterTerm: number
  readonly requestedTerm: number
}

const granted = ({ voterTerm, requestedTerm }: ReplyTerms) =>
  Build.preVoteReply({ term: voterTerm, requestedTerm, granted: true })

const refused = ({ voterTerm, requestedTerm }: ReplyTerms) =>
  Build.preVoteReply({ term: voterTerm, requestedTerm, granted: false })

// Most tests are about a pre-vote for term 4 among nodes in term 3.
const grantedFor4 = granted({ voterTerm: 3, requestedTerm: 4 })
const refusedFor4 = refused({ voterTerm: 3, requestedTerm: 4 })

/** Voters take turns in the order of their ids. In this membership, n0 comes before n1, and n2 after it. */
const rivals = Build.joint({ voters: ["n0", "n1", "n2"], outgoing: [] })

/**
 * How long n1, among `rivals`, postpones its own election when it grants a pre-vote: one heartbeat interval
 * for the requester, and one for the voter before it in the order.
 */
const postponeMillis = 2 * heartbeatMillis

describe("a pre-vote", () => {
  it("changes neither the term nor the vote of the node that requests it", () => {
    const node = follower({ term: 3, votedFor: "n2" }).timesOut()
    expect(node.role).toBe("PreCandidate")
    expect(node.state.currentTerm).toBe(3)
    expect(node.state.votedFor).toBe("n2")
    expect(node.actionsOf("Persist")).toEqual([])
    expect(node.voteRequestFor("n2")).toEqual({ ...preVoteFor(4), wallMillis: node.nowMillis })
  })

  it.each([
    ["follower", follower],
    ["candidate", candidate],
    ["leader", leader]
  ])("changes nothing at a %s that receives the request, whatever term is requested", (_, makeNode) => {
    for (const term of [1, 3, 4, 1000]) {
      const node = makeNode({ term: 3 })
      const before = node.state
      expect(node.receives("n2", preVoteFor(term, [3, 3, 3])).state).toBe(before)
      expect(node.actionsOf("Persist")).toEqual([])
    }
  })

  it("that is granted to a candidate does not count as a vote", () => {
    const node = candidate({ term: 4 }).receives("n2", grantedFor4)
    node
      .receives("n2", granted({ voterTerm: 4, requestedTerm: 5 }))
      .receives("n3", granted({ voterTerm: 4, requestedTerm: 5 }))
    expect(node.role).toBe("Candidate")
  })

  it("cannot be replaced by a vote that is granted to a pre-candidate", () => {
    const node = preCandidate({ term: 3 }).receives("n2", Build.voteReply({ term: 3, granted: true }))
    expect(node.role).toBe("PreCandidate")
  })
})

describe("a node that is asked for a pre-vote (thesis, section 9.6)", () => {
  it.each([
    { ownLog: [1, 1], requesterLog: [1, 1], grants: true },
    { ownLog: [1, 1], requesterLog: [1], grants: false },
    { ownLog: [1, 2], requesterLog: [1, 1, 1], grants: false },
    { ownLog: [1, 1, 1], requesterLog: [2], grants: true }
  ])(
    "grants it only if the requester's log is at least as up to date: $requesterLog against its own $ownLog (section 5.4.1)",
    ({ ownLog, requesterLog, grants }) => {
      const node = follower({ term: 3, log: ownLog }).receives("n2", preVoteFor(4, requesterLog))
      expect(node.sent).toEqual([["n2", grants ? grantedFor4 : refusedFor4]])
    }
  )

  it("refuses it if the requested term is not above its own, and reports its term", () => {
    const node = follower({ term: 5 }).receives("n2", preVoteFor(5))
    expect(node.sent).toEqual([["n2", refused({ voterTerm: 5, requestedTerm: 5 })]])
  })

  it("grants it to several nodes for the same term, because it is not a vote", () => {
    const node = follower({ term: 3, votedFor: "n4" })
    for (const other of ["n2", "n3"]) {
      expect(node.receives(other, preVoteFor(4)).sent).toEqual([[other, grantedFor4]])
    }
  })

  it("refuses it until an election timeout after the last message of its leader", () => {
    const node = followerOf("n2", { term: 3 })
      .waits(electionTimeoutMillis - 1)
      .receives("n3", preVoteFor(4))
    expect(node.sent).toEqual([["n3", refusedFor4]])
    node.waits(1).receives("n3", preVoteFor(4))
    expect(node.sent).toEqual([["n3", grantedFor4]])
  })

  it("refuses it as a leader that has heard from a quorum within an election timeout", () => {
    const node = leader({ term: 3 })
      .waits(electionTimeoutMillis - 1)
      .receives("n3", preVoteFor(4, [3, 3]))
    expect(node.sent).toEqual([["n3", refusedFor4]])
    expect(node.role).toBe("Leader")
  })
})

describe("a follower whose leader has been silent for an election timeout", () => {
  const afterGrantingN0 = () =>
    followerOf("n2", { term: 3, membership: rivals })
      .waits(electionTimeoutMillis)
      .receives("n0", preVoteFor(4))

  it("grants a pre-vote, and postpones its own election so that the requester can go first", () => {
    const node = afterGrantingN0()
    expect(node.sent).toEqual([["n0", grantedFor4]])
    expect(node.electionDeadlineMillis).toBe(electionTimeoutMillis + postponeMillis)
  })

  it("postpones its election to at most two election timeouts if the request is repeated, because its replies may be lost", () => {
    const node = afterGrantingN0()
    for (let request = 0; request < 50; request++) node.waits(5).receives("n0", preVoteFor(4))
    expect(node.electionDeadlineMillis).toBe(2 * electionTimeoutMillis)
    expect(node.timesOut().role).toBe("PreCandidate")
  })

  it("does not postpone its election if it refuses the pre-vote of a node with a shorter log", () => {
    const node = followerOf("n2", { term: 3, log: [3], membership: rivals }).waits(electionTimeoutMillis)
    const before = node.state
    expect(node.receives("n0", preVoteFor(4)).state).toBe(before)
  })
})

describe("a pre-candidate", () => {
  it("becomes a candidate of the next term with a majority, itself included", () => {
    const node = preCandidate({ term: 3, voters: 5 }).receives("n2", grantedFor4)
    expect(node.role).toBe("PreCandidate")
    node.receives("n3", grantedFor4)
    expect([node.role, node.state.currentTerm, node.state.votedFor]).toEqual(["Candidate", 4, "n1"])
  })

  it("ignores replies to a request of an earlier term", () => {
    const node = preCandidate({ term: 3 }).receives("n2", granted({ voterTerm: 3, requestedTerm: 3 }))
    expect(node.role).toBe("PreCandidate")
  })

  it("repeats its request after a refusal, because the peer may just not have noticed yet that the leader is gone", () => {
    const node = preCandidate({ term: 3 }).receives("n2", refusedFor4)
    expect(node.voteRequestFor("n2")).toEqual({ ...preVoteFor(4), wallMillis: node.nowMillis })
    node.receives("n3", grantedFor4)
    expect(node.role).toBe("Candidate")
  })

  it("keeps a grant when an older refusal arrives after it", () => {
    const node = preCandidate({ term: 3, voters: 5 })
    node.receives("n2", grantedFor4).receives("n2", refusedFor4)
    node.receives("n3", grantedFor4)
    expect(node.role).toBe("Candidate")
  })

  it("becomes a follower in the higher term of a refusal (etcd issue 8501)", () => {
    const node = preCandidate({ term: 3 }).receives("n2", refused({ voterTerm: 9, requestedTerm: 4 }))
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 9])
  })

  it("counts the pre-vote of a voter with a lower term", () => {
    // n1 won pre-votes and began term 6, but its requests for votes were lost: n2 and n3 are still in term 5.
    const node = candidate({ term: 6 }).timesOut()
    expect(node.voteRequestFor("n2")).toEqual({ ...preVoteFor(7), wallMillis: node.nowMillis })
    node.receives("n2", granted({ voterTerm: 5, requestedTerm: 7 }))
    expect([node.role, node.state.currentTerm]).toEqual(["Candidate", 7])
  })

  it("that was cut off for a long time is still in its leader's term, and follows that leader again", () => {
    const node = preCandidate({ term: 3, log: [1] })
      .waits(10_000)
      .timesOut()
      .timesOut()
    expect(node.state.currentTerm).toBe(3)
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [3] }))
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: "n2" })
    expect(node.log).toEqual([1, 3])
  })

  it("never raises its term while no reply reaches it", () => {
    const node = follower({ term: 3 })
    for (let round = 0; round < 100; round++) node.timesOut()
    expect([node.role, node.state.currentTerm]).toEqual(["PreCandidate", 3])
  })

  it("becomes a follower when it votes, and gives the candidate an election timeout to win (section 5.2)", () => {
    const node = preCandidate({ term: 3, config: { electionTimeoutMillis } }).waits(50)
    node.receives("n2", Build.requestVote({ term: 3, last: Build.beforeFirstEntry }))
    expect([node.role, node.state.votedFor]).toEqual(["Follower", "n2"])
    expect(node.electionDeadlineMillis).toBe(node.nowMillis + electionTimeoutMillis)
  })

  it("becomes the leader at once if it is the only voter", () => {
    expect(follower({ term: 3, voters: 1 }).timesOut().role).toBe("Leader")
  })
})

describe("a pre-candidate that a rival asks for a pre-vote", () => {
  it("grants it, so that two nodes that have lost their leader can elect a new one", () => {
    const node = preCandidate({ term: 3, membership: rivals }).receives("n0", preVoteFor(4))
    expect(node.sent).toEqual([["n0", grantedFor4]])
  })

  it("refuses a rival with an equal log only if the rival's id is higher, so that the two do not split the vote", () => {
    const node = preCandidate({ term: 3, log: [3], membership: rivals })
    expect(node.receives("n2", preVoteFor(4, [3])).sent).toEqual([["n2", refusedFor4]])
    expect(node.receives("n0", preVoteFor(4, [3])).sent).toEqual([["n0", grantedFor4]])
  })

  it("grants it to a rival with a higher id and a longer log", () => {
    const node = preCandidate({ term: 3, log: [3], membership: rivals })
    expect(node.receives("n2", preVoteFor(4, [3, 3])).sent).toEqual([["n2", grantedFor4]])
  })

  it("grants it to a rival with a higher id and an equal log once its own first attempt has failed", () => {
    const node = preCandidate({ term: 3, log: [3], membership: rivals }).timesOut()
    expect(node.receives("n2", preVoteFor(4, [3])).sent).toEqual([["n2", grantedFor4]])
  })

  it("gives up its attempt when it grants a pre-vote, so that a third node cannot make both of them candidates", () => {
    const node = preCandidate({ term: 3, membership: rivals }).receives("n0", preVoteFor(4))
    expect(node.actionsOf("Persist")).toEqual([])
    node.receives("n2", grantedFor4)
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 3])
    // It tries again later, like a follower that has granted a pre-vote.
    expect(node.electionDeadlineMillis).toBe(node.nowMillis + postponeMillis)
  })

  it("no longer gives up after two election timeouts without a leader, because the rival may get no replies", () => {
    const node = preCandidate({ term: 3, membership: rivals }).timesOut().receives("n0", preVoteFor(4))
    expect(node.nowMillis).toBe(2 * electionTimeoutMillis)
    expect(node.receives("n2", grantedFor4).role).toBe("Candidate")
  })

  it("grants it to a rival whose last entry has a higher term, however long its own log is (section 5.4.1)", () => {
    for (const last of [
      { index: 2, term: 2 },
      { index: 1, term: 2 }
    ]) {
      const node = preCandidate({ term: 3, log: [1, 1] }).receives("n2", Build.preVote({ term: 4, last }))
      expect(node.sent).toEqual([["n2", grantedFor4]])
    }
  })
})
