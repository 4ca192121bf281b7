/** A voter is a node id together with a store (docs/decisions/cluster-identity.md). */
import { describe, expect, it } from "vitest"
import * as Configurations from "../../../src/internal/raft/consensus/Configurations.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import * as Build from "../../support/consensus/Build.ts"
import { acknowledgedBy, demote, promote, settled } from "../../support/consensus/Changes.ts"
import { candidate, follower, index, preCandidate, type Subject } from "../../support/consensus/Harness.ts"

const rebuilt = Build.storeOf("n3", 1)
const roundOf = ({ state: { role } }: Subject) => (role._tag === "Leader" ? role.round : 0)

describe("a vote", () => {
  const granted = Build.voteReply({ term: 2, granted: true })

  it("counts only if it comes from the store in the membership, whichever store is connected now", () => {
    expect(candidate({ term: 2 }).receives("n3", { ...granted, voterStoreId: rebuilt }).role).toBe(
      "Candidate"
    )
    expect(candidate({ term: 2 }).meets("n3", 1).receives("n3", granted).role).toBe("Leader")
  })

  it("does not count if it was for a different store of the candidate", () => {
    const forOther = { ...granted, candidateStoreId: Build.storeOf("n1", 1) }
    expect(candidate({ term: 2 }).receives("n3", forOther).role).toBe("Candidate")
  })

  it("is repeated in its term only for the same store", () => {
    const request = Build.requestVote({ term: 2, last: Build.start })
    const node = follower({ term: 1 }).receives("n3", request)
    expect(node.receives("n3", { ...request, candidateStoreId: rebuilt }).sent).toMatchObject([
      ["n3", { granted: false }]
    ])
    expect(node.receives("n3", request).sent).toMatchObject([["n3", { granted: true }]])
  })

  it("is granted to a store that the voter's outdated membership does not name", () => {
    const request = { ...Build.requestVote({ term: 2, last: Build.start }), candidateStoreId: rebuilt }
    expect(follower({ term: 1 }).meets("n3", 1).receives("n3", request).sent).toMatchObject([
      ["n3", { granted: true }]
    ])
  })

  it("of a different store is no pre-vote either", () => {
    const reply = Build.preVoteReply({ term: 1, requestedTerm: 2, granted: true })
    expect(preCandidate({ term: 1 }).meets("n3", 1).receives("n3", reply).role).toBe("PreCandidate")
  })
})

it("a node whose own store is not the voter's starts no election, even as the only voter", () => {
  const voters = [{ ...Build.voter("n1"), storeId: Build.storeOf("n1", 1) }]
  const node = follower({ term: 1, membership: { _tag: "Simple", voters, learners: [] } })
  expect(node.timesOut().role).toBe("Follower")
})

it("a node that installs the snapshot from which its cluster was restored keeps the stores of the voters", () => {
  const node = follower({ term: 1 })
  const named = node.state.membership
  const membership = { ...named, voters: named.voters.map(({ address, id }) => ({ address, id })) }
  node.hasReceived("n2", { index: 9, term: 1 }, { membership })
  expect(node.state).toMatchObject({ commitIndex: 9, membership: named })
})

describe("a leader whose voter comes with a different store", () => {
  it("commits nothing and confirms no read with it, and does again when the right store is back", () => {
    const node = settled().meets("n3", 1).proposes("a").reads(1)
    acknowledgedBy(node, "n3")
    expect([node.state.commitIndex, node.actionsOf("ReadsConfirmed")]).toEqual([1, []])
    node.receives("n3", { _tag: "ReadIndex", term: node.state.currentTerm, requestId: 1 })
    expect(node.sent).toEqual([])
    acknowledgedBy(node.meets("n3", 0), "n3")
    expect(node.state.commitIndex).toBe(2)
  })

  it("does not take an acknowledgement that was on its way for one of the store that is connected now", () => {
    const node = settled().meets("n3", 1).proposes("a")
    const delayed = Build.accepted({ term: 2, match: 2, round: roundOf(node) })
    node.meets("n3", 0).receives("n3", delayed)
    expect([node.state.commitIndex, node.progress("n3").matchIndex]).toEqual([1, 0])
  })

  it("steps down if it has no other majority", () => {
    const node = acknowledgedBy(settled().meets("n3", 1).waits(100), "n3")
    expect(node.heartbeatDue().role).toBe("Follower")
  })

  it("neither transfers its leadership to it, nor removes a voter in reliance on it", () => {
    const node = acknowledgedBy(settled().meets("n3", 1), "n3")
    node.happens({ _tag: "TransferRequested", requestId: 1, kind: "Manual", to: "n3" })
    expect(node.actionsOf("TransferRefused")).toMatchObject([{ reason: "NotAVoter" }])
    expect(node.changes(demote("n2")).rejection).toMatchObject({
      _tag: "QuorumUnreachable",
      reachable: ["n1"]
    })
  })

  it("demotes it, and promotes the store that has caught up", () => {
    const change = { _tag: "Demote", nodeId: "n3", autoPromote: true, storeId: Build.storeOf("n3") } as const
    const node = settled().meets("n3", 1).changes(change)
    expect(acknowledgedBy(node, "n2").heartbeatDue().members).toBe("n1 n2 | n3")
    acknowledgedBy(acknowledgedBy(node, "n3").heartbeatDue(), "n2")
    expect(Membership.findVoter(node.state.membership, "n3")?.storeId).toBe(rebuilt)
    expect(node.changes(change).rejection).toEqual({ _tag: "NothingToChange" })
  })
})

it("a learner is not promoted for what an earlier store of it has acknowledged", () => {
  const node = settled({ learners: 1 }).meets("n4", 1)
  expect(node.changes(promote("n4")).rejection).toMatchObject({ _tag: "LearnerLags", matchIndex: 0 })
})

it("the stores of a creation apply instead of a restored snapshot's members, but not instead of a later snapshot's", () => {
  const created = Build.membership({ voters: 3 })
  const after = (membership: Membership.Membership) =>
    Configurations.beginWith(Configurations.beginning({ index: index(9), membership }), created).first
  expect(after(Membership.ofVoters({ n1: "a", n2: "b", n3: "c" }))).toEqual({ index: 9, membership: created })
  expect(after(Build.membership({ voters: 5 })).membership.voters).toHaveLength(5)
})
