/**
 * Tests what happens to members that leave, join or move: a leader that removes itself, a removed node, a
 * joining one, and one with a new address (thesis, section 4.2). A _configuration_ is a log entry with a
 * membership.
 *
 * The real rules run on the single node n1 of `Harness.ts`. The test delivers its peers' messages and moves
 * its clock. Most tests start from `settledLeader()`: the leader of n1, n2 and n3 in term 2, whose no-op is
 * committed. `add` adds a learner, and `replace` names the new set of voters. In `acknowledgedBy(node,
 * ...peers)`, the peers acknowledge its whole log. `node.members` lists the voters, and after a "|" the
 * learners.
 */
import { describe, expect, it } from "vitest"
import * as Removal from "../../../src/internal/raft/consensus/Removal.ts"
import type { Membership } from "../../../src/internal/raft/model/Membership.ts"
import type { AppendEntries } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import {
  add,
  acknowledgedBy,
  demote,
  move,
  remove,
  replace,
  settledLeader
} from "../../support/consensus/Changes.ts"
import { follower, followerOf, index, type Subject } from "../../support/consensus/Harness.ts"

/** The harness's election timeout. */
const electionTimeoutMillis = 100

// The indexes of the no-op of `settledLeader()`, and of its first change.
const noOpIndex = 1
const changeIndex = 2

/** Marks all that is due for `peer` as sent, so that the test sees only later appends. */
const flushAppendsTo = (node: Subject, peer: string): void => {
  node.takeAppendsTo(peer)
}

const withoutN1 = (membership: Membership): Membership => ({
  ...membership,
  voters: membership.voters.filter(({ id }) => id !== "n1")
})

const threeVoters = Build.membership({ voters: 3 })

/** An append with one entry, at index 1, which removes n1 from the three voters. */
const appendRemoval = ({ commit }: { readonly commit: number }) => {
  const removal = Build.configuration({ index: 1, term: 2 }, withoutN1(threeVoters))
  return Build.appendEntries({ term: 2, prev: Build.beforeFirstEntry, blocks: [removal], commit })
}

/** A new node that waits to be added to a cluster, and so knows no members. */
const joiningNode = () => follower({ term: 0, membership: { _tag: "Simple", voters: [], learners: [] } })

describe("a leader that removes itself (thesis, section 4.2.2)", () => {
  it("does not count itself for the majority", () => {
    const node = settledLeader()
      .changes(remove("n1"))
      .receives("n2", Build.accepted({ term: 2, match: changeIndex }))
    expect([node.role, node.state.commitIndex]).toEqual(["Leader", noOpIndex])
  })

  it("leads until its removal is committed, and then steps down", () => {
    const node = acknowledgedBy(settledLeader().changes(remove("n1")), "n2")
    expect(node.role).toBe("Leader")
    acknowledgedBy(node, "n3")
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 2])
  })

  it.each([
    ["removal", remove],
    ["demotion", demote]
  ])("refuses commands after its %s is appended, because it might not learn their outcome", (_, change) => {
    const node = settledLeader().changes(change("n1")).proposes("too late")
    expect(node.actionsOf("ProposalsRefused")).toHaveLength(1)
    expect(node.state.log.lastIndex).toBe(changeIndex)
  })

  it("also steps down if it only makes itself a learner", () => {
    const node = acknowledgedBy(settledLeader().changes(demote("n1")), "n2", "n3")
    expect([node.role, node.members]).toEqual(["Follower", "n2 n3 | n1"])
  })

  it("leads through a joint membership until the configuration of the new voters is committed", () => {
    const node = settledLeader({ voters: 1, learners: 3 }).changes(replace("n2", "n3", "n4"))
    // The joint membership is committed, so the leader appends the final one.
    acknowledgedBy(node, "n2", "n3")
    expect([node.role, node.members]).toEqual(["Leader", "n2 n3 n4"])
    // The final one is committed.
    expect(acknowledgedBy(node, "n2", "n3").role).toBe("Follower")
  })

  it("starts no election after its removal is committed", () => {
    const node = acknowledgedBy(settledLeader().changes(remove("n1")), "n2", "n3").timesOut()
    expect(node.role).toBe("Follower")
  })

  it("may become a candidate if it was deposed before its removal was committed, because the others may lack that entry (thesis, figure 4.6)", () => {
    const node = settledLeader().changes(remove("n1"))
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 1, term: 2 } })).timesOut()
    expect([node.members, node.role]).toEqual(["n2 n3", "PreCandidate"])
    // Its own pre-vote does not count, so it needs those of both other voters.
    node.receives("n2", Build.preVoteReply({ term: 3, requestedTerm: 4, granted: true }))
    expect(node.role).toBe("PreCandidate")
    node.receives("n3", Build.preVoteReply({ term: 3, requestedTerm: 4, granted: true }))
    expect(node.role).toBe("Candidate")
  })

  it("may start an election if it restarts with its removal not known to be committed, also if it is no initial member", () => {
    // The node learns from the log that it is one of four voters, and then that it is removed.
    const fourVoters = Build.membership({ voters: 4 })
    const blocks = [
      Build.configuration({ index: 1, term: 2 }, fourVoters),
      Build.configuration({ index: 2, term: 2 }, withoutN1(fourVoters))
    ]
    const node = joiningNode()
    const append = Build.appendEntries({ term: 2, prev: Build.beforeFirstEntry, blocks, commit: 1 })
    node.receives("n2", { ...append, configuration: { index: index(1), membership: fourVoters } })

    // The restart loses the commit index, so no configuration in which it is a voter is known as committed.
    node.crashesAndRestarts()
    expect([node.members, node.state.commitIndex]).toEqual(["n2 n3 n4", 0])
    expect(node.timesOut().role).toBe("PreCandidate")
  })
})

describe("a removed node", () => {
  it("receives the log up to its removal, and then nothing", () => {
    const node = settledLeader().changes(remove("n3"))
    expect(node.takeAppendsTo("n3")).toMatchObject([
      { prevLogIndex: noOpIndex, blocks: [{ firstIndex: changeIndex }] }
    ])
    // The first heartbeat announces that the removal is committed. At the second, the leader forgets n3.
    acknowledgedBy(node, "n2", "n3").firesHeartbeatTimer().firesHeartbeatTimer()
    expect(node.takeAppendsTo("n3")).toEqual([])
  })

  it("receives the commit index of its removal", () => {
    const node = settledLeader().changes(remove("n3"))
    flushAppendsTo(node, "n3")
    acknowledgedBy(node, "n3", "n2").firesHeartbeatTimer()
    expect(node.takeAppendsTo("n3").at(-1)).toMatchObject({ leaderCommit: changeIndex })
  })

  it("receives nothing more if it does not answer for an election timeout", () => {
    const node = settledLeader().changes(remove("n3")).waits(electionTimeoutMillis)
    acknowledgedBy(node, "n2").firesHeartbeatTimer()
    expect(node.takeAppendsTo("n3")).toEqual([])
  })

  it("does not become a candidate if it knows of its removal", () => {
    const node = follower({ term: 2 }).receives("n2", appendRemoval({ commit: 1 }))
    expect(node.timesOut().role).toBe("Follower")
  })

  it("gets no answer from a follower and does not raise its term, if it campaigns unaware of its removal", () => {
    // Here n9 plays the removed node.
    const node = followerOf("n2", { term: 2, log: [1, 1] })
    node.receives("n9", Build.preVote({ term: 9, last: { index: 1, term: 1 } }))
    expect([node.sent, node.state.currentTerm]).toEqual([[], 2])
    node.receives("n9", Build.requestVote({ term: 9, last: { index: 9, term: 8 } }))
    expect([node.sent, node.state.currentTerm]).toEqual([[], 2])
  })
})

describe("a node that receives its own removal", () => {
  const statusOf = ({ state }: Subject) => ({
    isLeaving: Removal.isLeaving(state),
    isRemoved: Removal.isRemoved(state)
  })

  it("is leaving once it has the entry, and removed once that is committed", () => {
    const node = follower({ term: 2 })
    expect(statusOf(node)).toEqual({ isLeaving: false, isRemoved: false })
    node.receives("n2", appendRemoval({ commit: 0 }))
    expect(statusOf(node)).toEqual({ isLeaving: true, isRemoved: false })
    node.receives("n2", appendRemoval({ commit: 1 }))
    expect(statusOf(node)).toEqual({ isLeaving: true, isRemoved: true })
  })

  it("does not count as removed if its leader attaches a later configuration that contains it again", () => {
    const configuration = { index: index(5), membership: threeVoters }
    const node = follower({ term: 2 }).receives("n2", { ...appendRemoval({ commit: 1 }), configuration })
    expect(statusOf(node)).toEqual({ isLeaving: false, isRemoved: false })
  })

  it("does not count as removed after a restart, because it may have been added again", () => {
    const node = follower({ term: 2 }).receives("n2", appendRemoval({ commit: 1 }))
    node.crashesAndRestarts()
    expect(node.members).toBe("n2 n3")
    expect(statusOf(node)).toEqual({ isLeaving: false, isRemoved: false })
  })
})

describe("a node that was removed, emptied and added again", () => {
  it("receives the log from the beginning, although a late answer from before its removal arrives", () => {
    // n3 is removed, and after two heartbeats the leader has forgotten it.
    const node = acknowledgedBy(settledLeader().changes(remove("n3")), "n2", "n3")
    node.firesHeartbeatTimer().firesHeartbeatTimer()
    // Appends carry the number of the leader's round of heartbeats, which the answers echo.
    const { round: oldRound } = node.takeAppendsTo("n2").at(-1) as AppendEntries

    // n3 is added again, which begins a new round. The leader must not believe an answer to the old one.
    acknowledgedBy(node.changes(add("n3")), "n2")
    flushAppendsTo(node, "n3")
    node.receives("n3", Build.accepted({ term: 2, match: changeIndex, round: oldRound }))
    expect(node.progress("n3").matchIndex).toBe(0)

    // n3 reports its empty log, and gets three blocks: the no-op, its removal and its addition.
    const additionIndex = changeIndex + 1
    const logIsEmpty = { index: 1, term: 0 }
    node.receives(
      "n3",
      Build.rejected({ term: 2, prev: additionIndex, conflict: logIsEmpty, round: oldRound + 1 })
    )
    const blocks = [{ firstIndex: noOpIndex }, { firstIndex: changeIndex }, { firstIndex: additionIndex }]
    expect(node.takeAppendsTo("n3")).toMatchObject([{ prevLogIndex: 0, blocks }])
  })
})

describe("a joining node, which knows no members,", () => {
  it("starts no election when it times out", () => {
    expect(joiningNode().timesOut().timesOut().role).toBe("Follower")
  })

  it("accepts an append only if the leader attaches a configuration, and learns the members from the log", () => {
    const membership = Build.membership({ voters: 3, learners: 1 })
    const entry = Build.configuration({ index: 1, term: 2 }, membership)
    const append = Build.appendEntries({ term: 2, prev: Build.beforeFirstEntry, blocks: [entry] })
    const node = joiningNode()
    expect(node.receives("n2", append).sent).toEqual([])
    node.receives("n2", { ...append, configuration: { index: index(1), membership } })
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 1 })]])
    expect(node.members).toBe("n1 n2 n3 | n4")
  })
})

describe("a member that moves to another address", () => {
  it("remains a voter or a learner, and the leader remembers how much of the log it has", () => {
    const node = settledLeader({ learners: 1 }).changes(move("n2", "memory:elsewhere"))
    acknowledgedBy(node, "n2", "n3").changes(move("n4", "memory:nowhere"))
    const { voters, learners } = node.state.membership
    expect(voters[1]).toEqual({ ...Build.voter("n2"), address: "memory:elsewhere" })
    expect(learners).toEqual([{ id: "n4", address: "memory:nowhere" }])
    expect(node.progress("n2").matchIndex).toBe(changeIndex)
    // Unlike n2, n4 has acknowledged nothing since its move.
    expect(node.progress("n4").matchIndex).toBe(noOpIndex)
  })
})
