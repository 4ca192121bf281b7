/**
 * Tests membership changes on a leader: when a change may begin, why it is refused, and which configurations
 * it appends (paper, section 6; thesis, chapter 4; `raft/consensus/Reconfiguration`).
 *
 * The real rules run on the single node n1 of `Harness.ts`. The test delivers its peers' messages and moves
 * its clock. Most tests start from `settledLeader()`: the leader of n1, n2 and n3 in term 2, whose no-op is
 * committed. In `acknowledgedBy(node, ...peers)`, the peers acknowledge its whole log. `add` adds a learner,
 * and `replace` names the new set of voters.
 *
 * `node.members` shows the membership as text. "n1 n2 | n3" has the voters n1 and n2, and the learner n3. "n1
 * n2 -> n1 n3" is a joint membership, with the outgoing voters before the arrow.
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
  settledLeader
} from "../../support/consensus/Changes.ts"
import { candidate, followerOf, leader } from "../../support/consensus/Harness.ts"

/** The harness's election timeout. */
const electionTimeoutMillis = 100

// The indexes of the no-op of `settledLeader()`, and of its first change.
const noOpIndex = 1
const changeIndex = 2

describe("when a change may begin", () => {
  it("a change is refused while the previous change is not committed", () => {
    const secondRequestId = 2
    const thirdRequestId = 3
    const node = settledLeader().changes(add("n4")).changes(add("n5"), secondRequestId)
    expect(node.rejection).toEqual({ _tag: "ChangeInFlight", index: changeIndex })
    expect(acknowledgedBy(node, "n2").changes(add("n5"), thirdRequestId).rejection).toBeUndefined()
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
    const node = settledLeader({ voters: 3, learners: 2 }).changes(replace("n1", "n4", "n5"))
    expect(node.changes(add("n6")).rejection).toEqual({ _tag: "ChangeInFlight", index: changeIndex })
  })
})

describe("an impossible change is refused with the reason", () => {
  // The voters are n1, n2 and n3, and n4 is a learner. n9 is not a member. Each address is "memory:<id>".
  const cases: ReadonlyArray<{
    title: string
    change: MembershipChange
    rejection: { _tag: string; [detail: string]: unknown }
  }> = [
    { title: "adding a voter again", change: add("n2"), rejection: { _tag: "AlreadyMember", nodeId: "n2" } },
    {
      title: "adding a learner again",
      change: add("n4"),
      rejection: { _tag: "AlreadyMember", nodeId: "n4" }
    },
    {
      title: "adding a node at the address of a member",
      change: { _tag: "AddLearner", nodeId: Build.id("n9"), address: "memory:n3" },
      rejection: { _tag: "AddressTaken", by: "n3" }
    },
    {
      title: "promoting a non-member",
      change: promote("n9"),
      rejection: { _tag: "NotAMember", nodeId: "n9" }
    },
    { title: "promoting a voter", change: promote("n2"), rejection: { _tag: "AlreadyVoter", nodeId: "n2" } },
    { title: "demoting a non-member", change: demote("n9"), rejection: { _tag: "NotAMember", nodeId: "n9" } },
    {
      title: "demoting a learner",
      change: demote("n4"),
      rejection: { _tag: "AlreadyLearner", nodeId: "n4" }
    },
    { title: "removing a non-member", change: remove("n9"), rejection: { _tag: "NotAMember", nodeId: "n9" } },
    { title: "an empty set of voters", change: replace(), rejection: { _tag: "NoVoterLeft" } },
    {
      title: "a set of voters with a non-member",
      change: replace("n1", "n9"),
      rejection: { _tag: "NotAMember", nodeId: "n9" }
    },
    {
      title: "a set of voters that names one twice",
      change: replace("n1", "n4", "n1"),
      rejection: { _tag: "NamedTwice", nodeId: "n1" }
    },
    {
      title: "a set of voters that drops two, without mayRemove",
      change: { _tag: "ReplaceVoters", voters: [Build.id("n1"), Build.id("n4")] },
      rejection: { _tag: "RemovalNotNamed", nodeIds: ["n2", "n3"] }
    },
    {
      title: "a set of voters that drops two, of which mayRemove names only one",
      change: { _tag: "ReplaceVoters", voters: [Build.id("n1")], mayRemove: [Build.id("n2")] },
      rejection: { _tag: "RemovalNotNamed", nodeIds: ["n3"] }
    },
    {
      title: "the same voters in another order",
      change: replace("n3", "n2", "n1"),
      rejection: { _tag: "NothingToChange" }
    },
    {
      title: "moving a non-member",
      change: move("n9", "memory:m9"),
      rejection: { _tag: "NotAMember", nodeId: "n9" }
    },
    {
      title: "moving a member to its own address",
      change: move("n2", "memory:n2"),
      rejection: { _tag: "NothingToChange" }
    },
    {
      title: "moving a member to the address of another",
      change: move("n2", "memory:n4"),
      rejection: { _tag: "AddressTaken", by: "n4" }
    }
  ]

  for (const { title, change, rejection } of cases) {
    it(`${title}: ${rejection._tag}`, () => {
      const node = settledLeader({ voters: 3, learners: 1 }).changes(change)
      expect(node.rejection).toMatchObject(rejection)
      expect(node.members).toBe("n1 n2 n3 | n4")
      expect(node.state.log.lastIndex).toBe(noOpIndex)
    })
  }

  it.each([
    ["demoting", demote("n1")],
    ["removing", remove("n1")]
  ])("%s the last voter", (_, change) => {
    expect(settledLeader({ voters: 1 }).changes(change).rejection).toEqual({ _tag: "NoVoterLeft" })
  })
})

describe("a learner becomes a voter only after it has caught up (thesis, section 4.2.1)", () => {
  /** A leader that has just added the learner n4, at index 2. A learner may lack 60 bytes of entries. */
  const leaderAddingN4 = () => settledLeader({ config: { maxPromotionLagBytes: 60 } }).changes(add("n4"))

  /** The same leader after n2 and n4 have acknowledged that addition. */
  const leaderWithN4 = () => acknowledgedBy(leaderAddingN4(), "n2", "n4")

  /**
   * A learner's answer. It echoes round 1, which began when it was added, because the leader ignores answers
   * to earlier rounds. And it has applied an entry, because the leader promotes no learner that has applied
   * none.
   */
  const learnerHasUpTo = (match: number) => Build.accepted({ term: 2, match, applied: 1, round: 1 })

  it("the promotion of a learner that never answered is refused", () => {
    const node = acknowledgedBy(leaderAddingN4(), "n2").changes(promote("n4"))
    expect(node.rejection).toEqual({ _tag: "LearnerLags", nodeId: "n4", matchIndex: 0, commitIndex: 2 })
  })

  it("the promotion of a learner is refused while it lags by more than maxPromotionLagBytes", () => {
    // These are the entries 3 and 4. With its header of 24 bytes, each alone exceeds the limit.
    const node = leaderWithN4().proposes("a".repeat(50)).proposes("b".repeat(50))
    acknowledgedBy(node, "n2").changes(promote("n4"))
    expect(node.rejection).toMatchObject({ _tag: "LearnerLags", matchIndex: 2, commitIndex: 4 })

    node.receives("n4", learnerHasUpTo(3)).changes(promote("n4"))
    expect(node.rejection).toMatchObject({ _tag: "LearnerLags", matchIndex: 3 })

    acknowledgedBy(node, "n4").changes(promote("n4"))
    expect([node.rejection, node.members]).toEqual([undefined, "n1 n2 n3 n4"])
  })

  // Under load, even a fast learner may always lack more than maxPromotionLagBytes. So it is enough if it has
  // all the entries that the leader had at a heartbeat less than an election timeout ago.
  it.each([
    { match: 4, millis: electionTimeoutMillis - 1, outcome: "is promoted", members: "n1 n2 n3 n4" },
    { match: 4, millis: electionTimeoutMillis, outcome: "stays a learner", members: "n1 n2 n3 | n4" },
    { match: 3, millis: electionTimeoutMillis - 1, outcome: "stays a learner", members: "n1 n2 n3 | n4" }
  ])(
    "under load, a learner that has $match of the 4 entries that the leader had $millis ms ago $outcome",
    ({ match, members, millis }) => {
      const node = leaderWithN4().proposes("a").proposes("b").firesHeartbeatTimer()
      // Entry 5 is committed without the learner, and is larger than maxPromotionLagBytes.
      node.proposes("c".repeat(100)).waits(millis)
      acknowledgedBy(node, "n2")
      node.receives("n4", learnerHasUpTo(match)).changes(promote("n4"))
      expect(node.members).toBe(members)
    }
  )

  it("the promotion of a learner that has not answered for an election timeout is refused", () => {
    const rejectionAfterSilence = (millis: number) => {
      const node = leaderWithN4().waits(millis)
      return acknowledgedBy(node, "n2").changes(promote("n4")).rejection
    }
    expect(rejectionAfterSilence(electionTimeoutMillis - 1)).toBeUndefined()
    expect(rejectionAfterSilence(electionTimeoutMillis)).toMatchObject({ _tag: "LearnerLags", nodeId: "n4" })
  })

  it("a new set of voters is refused if one of its learners lags", () => {
    const node = settledLeader({ learners: 2, config: { maxPromotionLagBytes: 0 } }).proposes("a")
    acknowledgedBy(node, "n2", "n4").changes(replace("n1", "n4", "n5"))
    expect(node.rejection).toMatchObject({ _tag: "LearnerLags", nodeId: "n5" })
  })

  const addWithAutoPromote = (name: string) => {
    const autoPromote = true
    return add(name, autoPromote)
  }

  it("with autoPromote a learner becomes a voter when it has caught up", () => {
    const node = acknowledgedBy(settledLeader().changes(addWithAutoPromote("n4")), "n2").firesHeartbeatTimer()
    expect(node.members).toBe("n1 n2 n3 | n4")
    acknowledgedBy(node, "n4").firesHeartbeatTimer()
    expect(node.members).toBe("n1 n2 n3 n4")
    // A voter's record names its data directory (`storeId`), and no longer has `autoPromote`.
    expect(node.state.membership.voters.at(-1)).toEqual({
      id: "n4",
      address: "memory:n4",
      storeId: expect.any(String) as string
    })
  })

  it("with autoPromote a learner becomes a voter although a learner that was added earlier cannot be reached", () => {
    const node = acknowledgedBy(settledLeader().changes(addWithAutoPromote("n4")), "n2")
    acknowledgedBy(node.changes(addWithAutoPromote("n5")), "n2", "n5").firesHeartbeatTimer()
    expect(node.members).toBe("n1 n2 n3 n5 | n4")
  })

  it("with autoPromote a learner becomes a voter only after its addition is committed", () => {
    const node = acknowledgedBy(settledLeader().changes(addWithAutoPromote("n4")), "n4").firesHeartbeatTimer()
    expect(node.members).toBe("n1 n2 n3 | n4")
  })
})

describe("a change must leave a quorum that answers", () => {
  /** A leader that has just heard from n2, but not from n3 for an election timeout. */
  const leaderWithN3Down = () => acknowledgedBy(settledLeader().waits(electionTimeoutMillis), "n2")

  it("with one of three voters down, a running voter cannot be removed", () => {
    const node = leaderWithN3Down()
    expect(node.changes(remove("n2")).rejection).toEqual({
      _tag: "QuorumUnreachable",
      voters: ["n1", "n3"],
      reachable: ["n1"]
    })
  })

  it("with one of three voters down, that voter can be removed", () => {
    const node = leaderWithN3Down().changes(remove("n3"))
    expect([node.rejection, node.members]).toEqual([undefined, "n1 n2"])
  })

  it("a peer that has not answered this leader yet does not count as reachable", () => {
    const node = acknowledgedBy(leader({ term: 2 }), "n2").changes(remove("n2"))
    expect(node.rejection).toMatchObject({ _tag: "QuorumUnreachable" })
  })
})

describe("a change of one voter takes one step, and a larger change goes through a joint membership (paper, section 6; thesis, section 4.1)", () => {
  // The membership before each change is "n1 n2 n3 | n4 n5".
  it.each([
    ["a set of voters that adds one", "n1 n2 n3 n4 | n5", replace("n1", "n2", "n3", "n4")],
    ["a set of voters that drops one", "n1 n2 | n4 n5", replace("n1", "n2")],
    ["a set of voters that exchanges one", "n1 n2 n3 -> n1 n2 n4 | n5", replace("n1", "n2", "n4")],
    ["a set of voters that exchanges all", "n1 n2 n3 -> n4 n5", replace("n4", "n5")],
    ["a set of voters that drops two", "n1 n2 n3 -> n1 | n4 n5", replace("n1")],
    ["removing a voter", "n1 n3 | n4 n5", remove("n2")],
    ["demoting a voter", "n1 n3 | n4 n5 n2", demote("n2")]
  ])("%s appends %s", (_, members, change) => {
    expect(settledLeader({ learners: 2 }).changes(change).members).toBe(members)
  })

  it("a joint membership needs a majority of both sets, and then the leader ends it by itself", () => {
    const node = settledLeader({ learners: 2 }).changes(replace("n1", "n4", "n5"))
    // The old voters alone commit nothing.
    acknowledgedBy(node, "n2", "n3")
    expect([node.state.commitIndex, node.members]).toEqual([noOpIndex, "n1 n2 n3 -> n1 n4 n5"])

    // n4 completes a majority of the new voters, so the leader appends the final membership.
    acknowledgedBy(node, "n4")
    expect([node.state.commitIndex, node.members]).toEqual([changeIndex, "n1 n4 n5"])
    expect(node.actionsOf("MembershipSettled")).toEqual([])

    // The change is reported as complete only when that entry is committed too.
    acknowledgedBy(node, "n5")
    expect(node.actionsOf("MembershipSettled")).toMatchObject([{ index: changeIndex + 1 }])
  })

  it("a majority of the new set alone commits nothing", () => {
    const node = settledLeader({ learners: 2 }).changes(replace("n1", "n4", "n5"))
    expect(acknowledgedBy(node, "n4", "n5").state.commitIndex).toBe(noOpIndex)
  })

  /** A leader that was elected in the middle of a change of the voters from n1, n2 and n3 to n1 and n4. */
  const newLeaderInJointMembership = () =>
    leader({
      term: 3,
      log: [1],
      membership: Build.joint({ voters: ["n1", "n4"], outgoing: ["n1", "n2", "n3"] })
    })

  it("a new leader ends a joint membership that its predecessor began", () => {
    const node = acknowledgedBy(newLeaderInJointMembership(), "n2", "n4")
    expect(node.members).toBe("n1 n4")
    expect(node.actionsOf("MembershipRefused")).toEqual([])
  })

  it("a new leader does not end a joint membership before it has committed an entry of its own term", () => {
    // Without n4, the no-op has no majority of the new voters.
    const node = acknowledgedBy(newLeaderInJointMembership(), "n2", "n3")
    expect(node.members).toBe("n1 n2 n3 -> n1 n4")
  })
})
