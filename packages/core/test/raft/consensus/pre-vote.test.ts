/** Pre-votes: a node asks whether it could win before it raises its term (thesis, section 9.6). */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { candidate, follower, followerOf, leader, preCandidate } from "../../support/consensus/Harness.ts"

const ask = (term: number, log: ReadonlyArray<number> = []) =>
  Build.preVote({ term, last: { index: log.length, term: log[log.length - 1] ?? 0 } })

const granted = (options: { readonly by: number; readonly requestedTerm: number }) =>
  Build.preVoteReply({ term: options.by, requestedTerm: options.requestedTerm, granted: true })

const refused = (options: { readonly by: number; readonly requestedTerm: number }) =>
  Build.preVoteReply({ term: options.by, requestedTerm: options.requestedTerm, granted: false })

/** One voter with a lower id than n1, and one with a higher id. */
const rivals = Build.joint({ voters: ["n0", "n1", "n2"], outgoing: [] })

describe("a pre-vote changes nothing", () => {
  it("neither term nor vote of the sender", () => {
    const node = follower({ term: 3, votedFor: "n2" }).timesOut()
    expect(node.role).toBe("PreCandidate")
    expect(node.state.currentTerm).toBe(3)
    expect(node.state.votedFor).toBe("n2")
    expect(node.actionsOf("Persist")).toEqual([])
    expect(node.requestsTo("n2")).toEqual({ ...ask(4), wallMillis: node.nowMillis })
  })

  it.each([
    ["follower", follower],
    ["candidate", candidate],
    ["leader", leader]
  ])("neither term nor vote nor role of a %s that receives the request, whatever its term", (_, make) => {
    for (const term of [1, 3, 4, 1000]) {
      const node = make({ term: 3 })
      const before = node.state
      expect(node.receives("n2", ask(term, [3, 3, 3])).state).toBe(before)
      expect(node.actionsOf("Persist")).toEqual([])
    }
  })

  it("a granted pre-vote is never counted as a vote", () => {
    const node = candidate({ term: 4 }).receives("n2", granted({ by: 3, requestedTerm: 4 }))
    node
      .receives("n2", granted({ by: 4, requestedTerm: 5 }))
      .receives("n3", granted({ by: 4, requestedTerm: 5 }))
    expect(node.role).toBe("Candidate")
  })

  it("a granted vote is never counted as a pre-vote", () => {
    const node = preCandidate({ term: 3 }).receives("n2", Build.voteReply({ term: 3, granted: true }))
    expect(node.role).toBe("PreCandidate")
  })
})

describe("a pre-vote is granted (thesis, section 9.6)", () => {
  it.each([
    { mine: [1, 1], other: [1, 1], grants: true },
    { mine: [1, 1], other: [1], grants: false },
    { mine: [1, 2], other: [1, 1, 1], grants: false },
    { mine: [1, 1, 1], other: [2], grants: true }
  ])(
    "by a node with the log $mine to one with $other: $grants (section 5.4.1)",
    ({ mine, other, grants }) => {
      const node = follower({ term: 3, log: mine }).receives("n2", ask(4, other))
      expect(node.sent).toEqual([["n2", Build.preVoteReply({ term: 3, requestedTerm: 4, granted: grants })]])
    }
  )

  it("only for a term above the voter's term, which is in the reply", () => {
    const node = follower({ term: 5 }).receives("n2", ask(5))
    expect(node.sent).toEqual([["n2", refused({ by: 5, requestedTerm: 5 })]])
  })

  it("to several candidates at once, because it is not a vote", () => {
    const node = follower({ term: 3, votedFor: "n4" })
    for (const other of ["n2", "n3"]) {
      expect(node.receives(other, ask(4)).sent).toEqual([[other, granted({ by: 3, requestedTerm: 4 })]])
    }
  })

  it("not by a node that has a leader", () => {
    const node = followerOf("n2", { term: 3 }).waits(99).receives("n3", ask(4))
    expect(node.sent).toEqual([["n3", refused({ by: 3, requestedTerm: 4 })]])
    node.waits(1).receives("n3", ask(4))
    expect(node.sent).toEqual([["n3", granted({ by: 3, requestedTerm: 4 })]])
  })

  it("not by a leader that a quorum answers", () => {
    const node = leader({ term: 3 })
      .waits(99)
      .receives("n3", ask(4, [3, 3]))
    expect(node.sent).toEqual([["n3", refused({ by: 3, requestedTerm: 4 })]])
    expect(node.role).toBe("Leader")
  })
})

describe("a follower that receives a pre-vote request", () => {
  // A turn has 20 ms, and n1 is the second of the three.
  const withoutLeader = () =>
    followerOf("n2", { term: 3, membership: rivals }).waits(100).receives("n0", ask(4))

  it("grants the pre-vote and then waits for its own turn", () => {
    const node = withoutLeader()
    expect(node.sent).toEqual([["n0", granted({ by: 3, requestedTerm: 4 })]])
    expect(node.electionDeadlineMillis).toBe(100 + 40)
  })

  it("does not wait for ever if the request is repeated, because its replies may be lost", () => {
    const node = withoutLeader()
    for (let asked = 0; asked < 50; asked++) node.waits(5).receives("n0", ask(4))
    expect(node.electionDeadlineMillis).toBe(200)
    expect(node.timesOut().role).toBe("PreCandidate")
  })

  it("does not wait longer if it refuses the pre-vote", () => {
    const node = followerOf("n2", { term: 3, log: [3], membership: rivals }).waits(100)
    const before = node.state
    expect(node.receives("n0", ask(4)).state).toBe(before)
  })
})

describe("a pre-candidate", () => {
  it("becomes a candidate of the next term with a majority, itself included", () => {
    const node = preCandidate({ term: 3, voters: 5 }).receives("n2", granted({ by: 3, requestedTerm: 4 }))
    expect(node.role).toBe("PreCandidate")
    node.receives("n3", granted({ by: 3, requestedTerm: 4 }))
    expect([node.role, node.state.currentTerm, node.state.votedFor]).toEqual(["Candidate", 4, "n1"])
  })

  it("ignores replies to a request of an earlier term", () => {
    const node = preCandidate({ term: 3 }).receives("n2", granted({ by: 3, requestedTerm: 3 }))
    expect(node.role).toBe("PreCandidate")
  })

  it("repeats its request after a refusal, because the peer may only still have a leader", () => {
    const node = preCandidate({ term: 3 }).receives("n2", refused({ by: 3, requestedTerm: 4 }))
    expect(node.requestsTo("n2")).toEqual({ ...ask(4), wallMillis: node.nowMillis })
    node.receives("n3", granted({ by: 3, requestedTerm: 4 }))
    expect(node.role).toBe("Candidate")
  })

  it("keeps a grant when an older refusal arrives after it", () => {
    const node = preCandidate({ term: 3, voters: 5 })
    node
      .receives("n2", granted({ by: 3, requestedTerm: 4 }))
      .receives("n2", refused({ by: 3, requestedTerm: 4 }))
    node.receives("n3", granted({ by: 3, requestedTerm: 4 }))
    expect(node.role).toBe("Candidate")
  })

  it("becomes a follower in the higher term of a refusal (etcd issue 8501)", () => {
    const node = preCandidate({ term: 3 }).receives("n2", refused({ by: 9, requestedTerm: 4 }))
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 9])
  })

  it("counts the pre-vote of a voter with a lower term", () => {
    // n1 won pre-votes and began term 6, but its requests for votes were lost: n2 and n3 are still in term 5.
    const node = candidate({ term: 6 }).timesOut()
    expect(node.requestsTo("n2")).toEqual({ ...ask(7), wallMillis: node.nowMillis })
    node.receives("n2", granted({ by: 5, requestedTerm: 7 }))
    expect([node.role, node.state.currentTerm]).toEqual(["Candidate", 7])
  })

  it("follows the leader in the leader's term when it returns", () => {
    const node = preCandidate({ term: 3, log: [1] })
      .waits(10_000)
      .timesOut()
      .timesOut()
    expect(node.state.currentTerm).toBe(3)
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [3] }))
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: "n2" })
    expect(node.log).toEqual([1, 3])
  })

  it("never raises its term while it can only send, or only receive", () => {
    const node = follower({ term: 3 })
    for (let round = 0; round < 100; round++) node.timesOut()
    expect([node.role, node.state.currentTerm]).toEqual(["PreCandidate", 3])
  })

  it("grants pre-votes, so that two nodes that lost their leader elect a new one", () => {
    const node = preCandidate({ term: 3, membership: rivals }).receives("n0", ask(4))
    expect(node.sent).toEqual([["n0", granted({ by: 3, requestedTerm: 4 })]])
  })

  it("refuses a node with an equal log and a higher id, so that the two do not split the vote", () => {
    const node = preCandidate({ term: 3, log: [3], membership: rivals })
    expect(node.receives("n2", ask(4, [3])).sent).toEqual([["n2", refused({ by: 3, requestedTerm: 4 })]])
    expect(node.receives("n0", ask(4, [3])).sent).toEqual([["n0", granted({ by: 3, requestedTerm: 4 })]])
  })

  it("grants a node with a higher id if that has a longer log, or after one attempt without a result", () => {
    const node = preCandidate({ term: 3, log: [3], membership: rivals })
    expect(node.receives("n2", ask(4, [3, 3])).sent).toEqual([["n2", granted({ by: 3, requestedTerm: 4 })]])
    const again = preCandidate({ term: 3, log: [3], membership: rivals }).timesOut()
    expect(again.receives("n2", ask(4, [3])).sent).toEqual([["n2", granted({ by: 3, requestedTerm: 4 })]])
  })

  it("gives up its attempt when it grants a pre-vote, so that a third node cannot make both of them candidates", () => {
    const node = preCandidate({ term: 3, membership: rivals }).receives("n0", ask(4))
    expect(node.actionsOf("Persist")).toEqual([])
    node.receives("n2", granted({ by: 3, requestedTerm: 4 }))
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 3])
    // It tries again in its own turn.
    expect(node.electionDeadlineMillis).toBe(node.nowMillis + 40)
  })

  it("no longer gives up after two election timeouts without a leader, because the rival may get no replies", () => {
    const node = preCandidate({ term: 3, membership: rivals }).timesOut().receives("n0", ask(4))
    expect(node.nowMillis).toBe(200)
    expect(node.receives("n2", granted({ by: 3, requestedTerm: 4 })).role).toBe("Candidate")
  })

  it("grants a node whose last log term is higher, however long its own log is (section 5.4.1)", () => {
    for (const last of [
      { index: 2, term: 2 },
      { index: 1, term: 2 }
    ]) {
      const node = preCandidate({ term: 3, log: [1, 1] }).receives("n2", Build.preVote({ term: 4, last }))
      expect(node.sent).toEqual([["n2", granted({ by: 3, requestedTerm: 4 })]])
    }
  })

  it("becomes a follower when it votes, and gives the candidate an election timeout to win (section 5.2)", () => {
    const node = preCandidate({ term: 3, config: { electionTimeoutMillis: 100 } }).waits(50)
    node.receives("n2", Build.requestVote({ term: 3, last: Build.start }))
    expect([node.role, node.state.votedFor]).toEqual(["Follower", "n2"])
    expect(node.electionDeadlineMillis).toBe(node.nowMillis + 100)
  })

  it("becomes the leader without pre-votes if it is the only voter", () => {
    expect(follower({ term: 3, voters: 1 }).timesOut().role).toBe("Leader")
  })
})
