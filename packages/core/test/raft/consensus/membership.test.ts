/**
 * Changing the membership: when a change may begin, what it becomes, and when it is refused (paper, section
 * 6; thesis, chapter 4).
 */
import { describe, expect, it } from "vitest"
import type { MembershipChange } from "../../../src/internal/raft/model/Membership.ts"
import * as Build from "../../support/consensus/Build.ts"
import {
  add,
  acknowledgedBy,
  demote,
  move,
  promote,
  remove,
  replace,
  settled
} from "../../support/consensus/Changes.ts"
import { candidate, followerOf, leader } from "../../support/consensus/Harness.ts"

describe("one change at a time", () => {
  it("a change is refused while the previous change is not committed", () => {
    const node = settled().changes(add("n4")).changes(add("n5"), 2)
    expect(node.rejection).toEqual({ _tag: "ChangeInFlight", index: 2 })
    expect(acknowledgedBy(node, "n2").changes(add("n5"), 3).rejection).toBeUndefined()
  })

  it("a node that is not the leader refuses a change", () => {
    expect(candidate({ term: 2 }).changes(add("n4")).rejection).toBe("NotLeader")
    expect(followerOf("n2", { term: 2 }).changes(add("n4")).rejection).toBe("NotLeader")
  })

  it("a leader refuses a change before an entry of its own term is committed", () => {
    const node = leader({ term: 2, log: [1] })
    expect(node.changes(add("n4")).rejection).toEqual({ _tag: "NothingCommittedYet", term: 2 })
    expect(node.members).toBe("n1 n2 n3")
    expect(acknowledgedBy(node, "n2").changes(add("n4")).rejection).toBeUndefined()
  })

  it("a change is refused while the membership is joint", () => {
    const node = settled({ voters: 3, learners: 2 }).changes(replace("n1", "n4", "n5"))
    expect(node.changes(add("n6")).rejection).toEqual({ _tag: "ChangeInFlight", index: 2 })
  })
})

describe("an impossible change is refused with the reason", () => {
  it.each<[MembershipChange, object]>([
    [add("n2"), { _tag: "AlreadyMember", nodeId: "n2" }],
    [add("n4"), { _tag: "AlreadyMember", nodeId: "n4" }],
    [{ ...add("n9"), address: "memory:n3" } as MembershipChange, { _tag: "AddressTaken", by: "n3" }],
    [promote("n9"), { _tag: "NotAMember", nodeId: "n9" }],
    [promote("n2"), { _tag: "AlreadyVoter", nodeId: "n2" }],
    [demote("n9"), { _tag: "NotAMember", nodeId: "n9" }],
    [demote("n4"), { _tag: "AlreadyLearner", nodeId: "n4" }],
    [remove("n9"), { _tag: "NotAMember", nodeId: "n9" }],
    [replace(), { _tag: "NoVoterLeft" }],
    [replace("n1", "n9"), { _tag: "NotAMember", nodeId: "n9" }],
    [replace("n1", "n4", "n1"), { _tag: "NamedTwice", nodeId: "n1" }],
    [
      { _tag: "ReplaceVoters", voters: [Build.id("n1"), Build.id("n4")] },
      { _tag: "RemovalNotNamed", nodeIds: ["n2", "n3"] }
    ],
    [
      { _tag: "ReplaceVoters", voters: [Build.id("n1")], mayRemove: [Build.id("n2")] },
      { _tag: "RemovalNotNamed", nodeIds: ["n3"] }
    ],
    [replace("n3", "n2", "n1"), { _tag: "NothingToChange" }],
    [move("n9", "memory:m9"), { _tag: "NotAMember", nodeId: "n9" }],
    [move("n2", "memory:n2"), { _tag: "NothingToChange" }],
    [move("n2", "memory:n4"), { _tag: "AddressTaken", by: "n4" }]
  ])("%j: %j", (change, rejection) => {
    const node = settled({ voters: 3, learners: 1 }).changes(change)
    expect(node.rejection).toMatchObject(rejection)
    expect([node.members, node.state.log.lastIndex]).toEqual(["n1 n2 n3 | n4", 1])
  })

  it.each([demote("n1"), remove("n1")])("%j of the last voter", (change) => {
    expect(settled({ voters: 1 }).changes(change).rejection).toEqual({ _tag: "NoVoterLeft" })
  })
})

describe("a learner becomes a voter only after it has caught up (thesis, section 4.2.1)", () => {
  const lagging = () => settled({ config: { maxPromotionLagBytes: 60 } }).changes(add("n4"))

  it("the promotion of a learner that never answered is refused", () => {
    const node = acknowledgedBy(lagging(), "n2").changes(promote("n4"))
    expect(node.rejection).toEqual({ _tag: "LearnerLags", nodeId: "n4", matchIndex: 0, commitIndex: 2 })
  })

  it("the promotion of a learner that lags by more than maxPromotionLagBytes is refused", () => {
    const node = acknowledgedBy(lagging(), "n2", "n4").proposes("a".repeat(50)).proposes("b".repeat(50))
    acknowledgedBy(node, "n2").changes(promote("n4"))
    expect(node.rejection).toMatchObject({ _tag: "LearnerLags", matchIndex: 2, commitIndex: 4 })
    node.receives("n4", Build.accepted({ term: 2, match: 3, applied: 1, round: 1 })).changes(promote("n4"))
    expect(node.rejection).toMatchObject({ _tag: "LearnerLags", matchIndex: 3 })
    acknowledgedBy(node, "n4").changes(promote("n4"))
    expect([node.rejection, node.members]).toEqual([undefined, "n1 n2 n3 n4"])
  })

  it.each([
    { match: 4, millis: 99, members: "n1 n2 n3 n4" },
    { match: 4, millis: 100, members: "n1 n2 n3 | n4" },
    { match: 3, millis: 99, members: "n1 n2 n3 | n4" }
  ])(
    "under load, promoting a learner that has $match of a heartbeat's 4 entries after $millis ms gives $members",
    ({ match, members, millis }) => {
      const node = acknowledgedBy(lagging(), "n2", "n4").proposes("a").proposes("b").heartbeatDue()
      acknowledgedBy(node.proposes("c".repeat(100)).waits(millis), "n2")
      node.receives("n4", Build.accepted({ term: 2, match, applied: 1, round: 1 })).changes(promote("n4"))
      expect(node.members).toBe(members)
    }
  )

  it("the promotion of a learner that has not answered for an election timeout is refused", () => {
    const node = acknowledgedBy(acknowledgedBy(lagging(), "n2", "n4").waits(99), "n2").changes(promote("n4"))
    expect(node.rejection).toBeUndefined()
    const silent = acknowledgedBy(acknowledgedBy(lagging(), "n2", "n4").waits(100), "n2").changes(
      promote("n4")
    )
    expect(silent.rejection).toMatchObject({ _tag: "LearnerLags", nodeId: "n4" })
  })

  it("a new set of voters is refused if one of its learners lags", () => {
    const node = settled({ learners: 2, config: { maxPromotionLagBytes: 0 } }).proposes("a")
    acknowledgedBy(node, "n2", "n4").changes(replace("n1", "n4", "n5"))
    expect(node.rejection).toMatchObject({ _tag: "LearnerLags", nodeId: "n5" })
  })

  it("with autoPromote a learner becomes a voter when it has caught up", () => {
    const node = acknowledgedBy(settled().changes(add("n4", true)), "n2").heartbeatDue()
    expect(node.members).toBe("n1 n2 n3 | n4")
    acknowledgedBy(node, "n4").heartbeatDue()
    expect(node.members).toBe("n1 n2 n3 n4")
    expect(node.state.membership.voters.at(-1)).toEqual({
      id: "n4",
      address: "memory:n4",
      storeId: expect.any(String) as string
    })
  })

  it("with autoPromote a learner becomes a voter although a learner that was added earlier cannot be reached", () => {
    const node = acknowledgedBy(settled().changes(add("n4", true)), "n2")
    acknowledgedBy(node.changes(add("n5", true)), "n2", "n5").heartbeatDue()
    expect(node.members).toBe("n1 n2 n3 n5 | n4")
  })

  it("with autoPromote a learner becomes a voter only after its addition is committed", () => {
    const node = acknowledgedBy(settled().changes(add("n4", true)), "n4").heartbeatDue()
    expect(node.members).toBe("n1 n2 n3 | n4")
  })
})

describe("a change must leave a quorum that answers", () => {
  it("with one of three voters down, a running voter cannot be removed", () => {
    const node = acknowledgedBy(settled().waits(100), "n2")
    expect(node.changes(remove("n2")).rejection).toEqual({
      _tag: "QuorumUnreachable",
      voters: ["n1", "n3"],
      reachable: ["n1"]
    })
  })

  it("with one of three voters down, that voter can be removed", () => {
    const node = acknowledgedBy(settled().waits(100), "n2").changes(remove("n3"))
    expect([node.rejection, node.members]).toEqual([undefined, "n1 n2"])
  })

  it("a peer that has not answered this leader yet does not count as reachable", () => {
    const node = acknowledgedBy(leader({ term: 2 }), "n2").changes(remove("n2"))
    expect(node.rejection).toMatchObject({ _tag: "QuorumUnreachable" })
  })
})

describe("a change takes one step, or two through a joint membership (section 6; thesis, section 4.1)", () => {
  it.each([
    { change: replace("n1", "n2", "n3", "n4"), members: "n1 n2 n3 n4 | n5" },
    { change: replace("n1", "n2"), members: "n1 n2 | n4 n5" },
    { change: replace("n1", "n2", "n4"), members: "n1 n2 n3 -> n1 n2 n4 | n5" },
    { change: replace("n4", "n5"), members: "n1 n2 n3 -> n4 n5" },
    { change: replace("n1"), members: "n1 n2 n3 -> n1 | n4 n5" },
    { change: remove("n2"), members: "n1 n3 | n4 n5" },
    { change: demote("n2"), members: "n1 n3 | n4 n5 n2" }
  ])("$members", ({ change, members }) => {
    expect(settled({ learners: 2 }).changes(change).members).toBe(members)
  })

  it("a joint membership needs a majority of both sets, and then the leader ends it by itself", () => {
    const node = settled({ learners: 2 }).changes(replace("n1", "n4", "n5"))
    acknowledgedBy(node, "n2", "n3")
    expect([node.state.commitIndex, node.members]).toEqual([1, "n1 n2 n3 -> n1 n4 n5"])
    acknowledgedBy(node, "n4")
    expect([node.state.commitIndex, node.members]).toEqual([2, "n1 n4 n5"])
    expect(node.actionsOf("MembershipSettled")).toEqual([])
    acknowledgedBy(node, "n5")
    expect(node.actionsOf("MembershipSettled")).toMatchObject([{ index: 3 }])
  })

  it("a majority of the new set alone commits nothing", () => {
    const node = settled({ learners: 2 }).changes(replace("n1", "n4", "n5"))
    expect(acknowledgedBy(node, "n4", "n5").state.commitIndex).toBe(1)
  })

  it("a new leader ends a joint membership that its predecessor began", () => {
    const node = leader({
      term: 3,
      log: [1],
      membership: Build.joint({ voters: ["n1", "n4"], outgoing: ["n1", "n2", "n3"] })
    })
    acknowledgedBy(node, "n2", "n4")
    expect(node.members).toBe("n1 n4")
    expect(node.actionsOf("MembershipRefused")).toEqual([])
  })

  it("a new leader ends a joint membership only after it has committed an entry of its own term", () => {
    const node = leader({
      term: 3,
      log: [1],
      membership: Build.joint({ voters: ["n1", "n4"], outgoing: ["n1", "n2", "n3"] })
    })
    expect(acknowledgedBy(node, "n2", "n3").members).toBe("n1 n2 n3 -> n1 n4")
  })
})
