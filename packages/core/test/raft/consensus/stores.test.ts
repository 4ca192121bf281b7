/**
 * Tests that a voter is a node id together with a _store_, which is one data directory with a random id
 * (docs/decisions/cluster-identity.md). A node that comes back with a different store has forgotten its votes
 * and entries, so it must not count as the voter that it was.
 *
 * Each test drives the real consensus rules of one node, n1, by hand (see `Harness.ts`). The membership names
 * the original store of each voter, which is generation 0. `peerConnects("n3", 1)` means that n3 connects
 * with a new store, and `peerConnects("n3", 0)` that it connects with the original one.
 */
import { describe, expect, it } from "vitest"
import * as Configurations from "../../../src/internal/raft/consensus/Configurations.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import * as Build from "../../support/consensus/Build.ts"
import { acknowledgedBy, demote, promote, settledLeader } from "../../support/consensus/Changes.ts"
import { candidate, follower, index, preCandidate, type Subject } from "../../support/consensus/Harness.ts"

/** The store that n3 has after it has lost its data. */
const newStoreOfN3 = Build.storeIdOf("n3", 1)

/** The leader's current _round_, a counter that every append carries and every reply echoes. */
const roundOf = ({ state: { role } }: Subject) => (role._tag === "Leader" ? role.round : 0)

describe("a vote", () => {
  const granted = Build.voteReply({ term: 2, granted: true })

  it("counts only if it comes from the store in the membership, whichever store is connected now", () => {
    const fromNewStore = { ...granted, voterStoreId: newStoreOfN3 }
    expect(candidate({ term: 2 }).receives("n3", fromNewStore).role).toBe("Candidate")
    // `granted` comes from the original store of its sender.
    expect(candidate({ term: 2 }).peerConnects("n3", 1).receives("n3", granted).role).toBe("Leader")
  })

  it("does not count if it was for a different store of the candidate", () => {
    const forOtherStore = { ...granted, candidateStoreId: Build.storeIdOf("n1", 1) }
    expect(candidate({ term: 2 }).receives("n3", forOtherStore).role).toBe("Candidate")
  })

  it("is granted again in the same term only for the same store of the candidate", () => {
    const request = Build.requestVote({ term: 2, last: Build.beforeFirstEntry })
    const node = follower({ term: 1 }).receives("n3", request)
    expect(node.receives("n3", { ...request, candidateStoreId: newStoreOfN3 }).sent).toMatchObject([
      ["n3", { granted: false }]
    ])
    expect(node.receives("n3", request).sent).toMatchObject([["n3", { granted: true }]])
  })

  it("is granted to a candidate whose store is not in the voter's membership, which may be outdated", () => {
    const request = {
      ...Build.requestVote({ term: 2, last: Build.beforeFirstEntry }),
      candidateStoreId: newStoreOfN3
    }
    expect(follower({ term: 1 }).peerConnects("n3", 1).receives("n3", request).sent).toMatchObject([
      ["n3", { granted: true }]
    ])
  })
})

it("a pre-vote does not count if the voter is connected with a different store", () => {
  const reply = Build.preVoteReply({ term: 1, requestedTerm: 2, granted: true })
  expect(preCandidate({ term: 1 }).peerConnects("n3", 1).receives("n3", reply).role).toBe("PreCandidate")
})

it("a node starts no election if the membership names a different store for it, even as the only voter", () => {
  const voters = [{ ...Build.voter("n1"), storeId: Build.storeIdOf("n1", 1) }]
  const node = follower({ term: 1, membership: { _tag: "Simple", voters, learners: [] } })
  expect(node.timesOut().role).toBe("Follower")
})

it("a node that installs the snapshot from which its cluster was restored keeps the stores of the voters", () => {
  const node = follower({ term: 1 })
  const withStores = node.state.membership
  // The snapshot of a restored backup names the voters, but not their stores.
  const membership = { ...withStores, voters: withStores.voters.map(({ address, id }) => ({ address, id })) }
  node.receivesSnapshot("n2", { index: 9, term: 1 }, { membership })
  expect(node.state).toMatchObject({ commitIndex: 9, membership: withStores })
})

// `settledLeader` makes a leader of term 2 whose no-op, at index 1, is committed. `acknowledgedBy` lets a
// peer acknowledge its whole log.
describe("a leader whose voter n3 connects with a different store", () => {
  it("does not count n3 for commits and reads until the original store is back", () => {
    const node = settledLeader().peerConnects("n3", 1).proposes("a").reads(1)
    acknowledgedBy(node, "n3")
    expect([node.state.commitIndex, node.actionsOf("ReadsConfirmed")]).toEqual([1, []])
    // A voter's own read request would be answered at once, because the two would be a quorum.
    node.receives("n3", { _tag: "ReadIndex", term: node.state.currentTerm, requestId: 1 })
    expect(node.sent).toEqual([])

    acknowledgedBy(node.peerConnects("n3", 0), "n3")
    expect(node.state.commitIndex).toBe(2)
    expect(node.actionsOf("ReadsConfirmed")).toMatchObject([{ readIds: [1] }])
  })

  it("ignores a delayed acknowledgement from that store after the original one is back", () => {
    const node = settledLeader().peerConnects("n3", 1).proposes("a")
    const delayed = Build.accepted({ term: 2, match: 2, round: roundOf(node) })
    node.peerConnects("n3", 0).receives("n3", delayed)
    expect([node.state.commitIndex, node.progress("n3").matchIndex]).toEqual([1, 0])
  })

  it("steps down if only n3 has answered for an election timeout", () => {
    const node = acknowledgedBy(settledLeader().peerConnects("n3", 1).waits(100), "n3")
    expect(node.firesHeartbeatTimer().role).toBe("Follower")
  })

  it("refuses to transfer its leadership to n3", () => {
    const node = acknowledgedBy(settledLeader().peerConnects("n3", 1), "n3")
    node.happens({ _tag: "TransferRequested", requestId: 1, kind: "Manual", to: "n3" })
    expect(node.actionsOf("TransferRefused")).toMatchObject([{ reason: "NotAVoter" }])
  })

  it("refuses to demote n2, because the remaining voters would need n3 for a quorum", () => {
    const node = acknowledgedBy(settledLeader().peerConnects("n3", 1), "n3")
    expect(node.changes(demote("n2")).rejection).toMatchObject({
      _tag: "QuorumUnreachable",
      reachable: ["n1"]
    })
  })

  it("can demote n3, and then promotes it with the new store when that has caught up", () => {
    const change = {
      _tag: "Demote",
      nodeId: "n3",
      autoPromote: true,
      storeId: Build.storeIdOf("n3")
    } as const
    const node = settledLeader().peerConnects("n3", 1).changes(change)
    // The names after the bar are learners.
    expect(acknowledgedBy(node, "n2").firesHeartbeatTimer().members).toBe("n1 n2 | n3")

    // n3 catches up, the next heartbeat promotes it, and n2 acknowledges the promotion.
    acknowledgedBy(node, "n3").firesHeartbeatTimer()
    acknowledgedBy(node, "n2")
    expect(Membership.findVoter(node.state.membership, "n3")?.storeId).toBe(newStoreOfN3)

    // The change names the original store, so repeating it does not demote the new one.
    expect(node.changes(change).rejection).toEqual({ _tag: "NothingToChange" })
  })
})

it("a learner is not promoted for what an earlier store of it has acknowledged", () => {
  const node = settledLeader({ learners: 1 }).peerConnects("n4", 1)
  expect(node.changes(promote("n4")).rejection).toMatchObject({ _tag: "LearnerLags", matchIndex: 0 })
})

describe("the membership with which the cluster was created, which names the voters' stores", () => {
  const created = Build.membership({ voters: 3 })
  /**
   * The first configuration of a node that has a snapshot up to index 9 with this membership, and then learns
   * of `created`.
   */
  const firstConfiguration = (ofSnapshot: Membership.Membership) => {
    const known = Configurations.beginning({ index: index(9), membership: ofSnapshot })
    return Configurations.beginWith(known, created).first
  }

  it("replaces the membership of a restored backup, which names no stores", () => {
    const withoutStores = Membership.ofVoters({ n1: "a", n2: "b", n3: "c" })
    expect(firstConfiguration(withoutStores)).toEqual({ index: 9, membership: created })
  })

  it("does not replace the membership of a later snapshot, which names stores", () => {
    const withStores = Build.membership({ voters: 5 })
    expect(firstConfiguration(withStores).membership.voters).toHaveLength(5)
  })
})
