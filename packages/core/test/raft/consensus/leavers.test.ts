/**
 * Members that leave, join or move: a leader that removes itself, a removed node, and a joining one (thesis,
 * section 4.2).
 */
import { describe, expect, it } from "vitest"
import * as Removal from "../../../src/internal/raft/consensus/Removal.ts"
import type { AppendEntries } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import {
  add,
  acknowledgedBy,
  demote,
  move,
  remove,
  replace,
  settled
} from "../../support/consensus/Changes.ts"
import { follower, followerOf, index, type Subject } from "../../support/consensus/Harness.ts"

describe("a leader that removes itself (thesis, section 4.2.2)", () => {
  it("does not count itself for the majority", () => {
    const node = settled()
      .changes(remove("n1"))
      .receives("n2", Build.accepted({ term: 2, match: 2 }))
    expect([node.role, node.state.commitIndex]).toEqual(["Leader", 1])
  })

  it("leads until its removal is committed, and then steps down", () => {
    const node = acknowledgedBy(settled().changes(remove("n1")), "n2")
    expect(node.role).toBe("Leader")
    acknowledgedBy(node, "n3")
    expect([node.role, node.state.currentTerm]).toEqual(["Follower", 2])
  })

  it.each([remove, demote])("accepts no command whose fate it would never learn", (change) => {
    const node = settled().changes(change("n1")).proposes("too late")
    expect([node.actionsOf("ProposalsRefused").length, node.state.log.lastIndex]).toEqual([1, 2])
  })

  it("steps down also if it becomes a learner", () => {
    const node = acknowledgedBy(settled().changes(demote("n1")), "n2", "n3")
    expect([node.role, node.members]).toEqual(["Follower", "n2 n3 | n1"])
  })

  it("leads through a joint membership until the configuration of the new voters is committed", () => {
    const node = settled({ voters: 1, learners: 3 }).changes(replace("n2", "n3", "n4"))
    acknowledgedBy(node, "n2", "n3")
    expect([node.role, node.members]).toEqual(["Leader", "n2 n3 n4"])
    expect(acknowledgedBy(node, "n2", "n3").role).toBe("Follower")
  })

  it("does not become a candidate again", () => {
    const node = acknowledgedBy(settled().changes(remove("n1")), "n2", "n3").timesOut()
    expect(node.role).toBe("Follower")
  })

  it("may become a candidate if it was deposed before the commit, because only it may have the entry (figure 4.6)", () => {
    const node = settled().changes(remove("n1"))
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 1, term: 2 } })).timesOut()
    expect([node.members, node.role]).toEqual(["n2 n3", "PreCandidate"])
    // Its own vote does not count.
    node.receives("n2", Build.preVoteReply({ term: 3, requestedTerm: 4, granted: true }))
    expect(node.role).toBe("PreCandidate")
    node.receives("n3", Build.preVoteReply({ term: 3, requestedTerm: 4, granted: true }))
    expect(node.role).toBe("Candidate")
  })

  it("may also become a candidate after a restart without a known commit, if it joined the cluster later", () => {
    const four = Build.membership({ voters: 4 })
    const without = { ...four, voters: four.voters.slice(1) }
    const blocks = [
      Build.configuration({ index: 1, term: 2 }, four),
      Build.configuration({ index: 2, term: 2 }, without)
    ]
    const node = follower({ term: 0, membership: { _tag: "Simple", voters: [], learners: [] } })
    const append = Build.appendEntries({ term: 2, prev: Build.start, blocks, commit: 1 })
    node.receives("n2", { ...append, configuration: { index: index(1), membership: four } })
    node.crashesAndRestarts()
    expect([node.members, node.state.commitIndex]).toEqual(["n2 n3 n4", 0])
    expect(node.timesOut().role).toBe("PreCandidate")
  })
})

describe("a removed node", () => {
  it("receives the log up to its removal, and then nothing", () => {
    const node = settled().changes(remove("n3"))
    expect(node.replicatesTo("n3")).toHaveLength(1)
    acknowledgedBy(node, "n2", "n3").heartbeatDue().heartbeatDue()
    expect(node.replicatesTo("n3")).toEqual([])
  })

  it("receives the commit index of its removal", () => {
    const node = settled().changes(remove("n3"))
    node.replicatesTo("n3")
    acknowledgedBy(node, "n3", "n2").heartbeatDue()
    expect(node.replicatesTo("n3").at(-1)).toMatchObject({ leaderCommit: 2 })
  })

  it("receives nothing more if it does not answer for an election timeout", () => {
    const node = acknowledgedBy(settled().changes(remove("n3")).waits(100), "n2").heartbeatDue()
    expect(node.replicatesTo("n3")).toEqual([])
  })

  it("does not become a candidate if it knows of its removal", () => {
    const without = Build.configuration(
      { index: 1, term: 2 },
      { _tag: "Simple", voters: Build.membership({ voters: 3 }).voters.slice(1), learners: [] }
    )
    const node = follower({ term: 2 })
    node.receives("n2", Build.appendEntries({ term: 2, prev: Build.start, blocks: [without], commit: 1 }))
    expect(node.timesOut().role).toBe("Follower")
  })

  it("does not disturb nodes with a leader if it does not know of its removal", () => {
    const node = followerOf("n2", { term: 2, log: [1, 1] })
    node.receives("n9", Build.preVote({ term: 9, last: { index: 1, term: 1 } }))
    expect([node.sent, node.state.currentTerm]).toEqual([[], 2])
    node.receives("n9", Build.requestVote({ term: 9, last: { index: 9, term: 8 } }))
    expect([node.sent, node.state.currentTerm]).toEqual([[], 2])
  })
})

describe("a node whose log has its removal", () => {
  const three = Build.membership({ voters: 3 })
  const blocks = [Build.configuration({ index: 1, term: 2 }, { ...three, voters: three.voters.slice(1) })]
  const removal = (commit: number) => Build.appendEntries({ term: 2, prev: Build.start, blocks, commit })
  const knows = ({ state }: Subject) => [Removal.isLeaving(state), Removal.isRemoved(state)]

  it("is leaving once it has the entry, and removed once that is committed", () => {
    const node = follower({ term: 2 })
    expect(knows(node)).toEqual([false, false])
    expect(knows(node.receives("n2", removal(0)))).toEqual([true, false])
    expect(knows(node.receives("n2", removal(1)))).toEqual([true, true])
  })

  it("is not removed if its leader has a later configuration with it", () => {
    const configuration = { index: index(5), membership: three }
    expect(knows(follower({ term: 2 }).receives("n2", { ...removal(1), configuration }))).toEqual([
      false,
      false
    ])
  })

  it("is not removed after a restart, because it may have been added again", () => {
    const node = follower({ term: 2 }).receives("n2", removal(1))
    node.crashesAndRestarts()
    expect([node.members, knows(node)]).toEqual(["n2 n3", [false, false]])
  })
})

describe("a node that was removed, emptied and added again", () => {
  it("receives the log from the beginning, although a late answer from before its removal arrives", () => {
    const node = acknowledgedBy(settled().changes(remove("n3")), "n2", "n3")
      .heartbeatDue()
      .heartbeatDue()
    const { round } = node.replicatesTo("n2").at(-1) as AppendEntries
    acknowledgedBy(node.changes(add("n3")), "n2")
    node.replicatesTo("n3")
    node.receives("n3", Build.accepted({ term: 2, match: 2, round }))
    expect(node.progress("n3").matchIndex).toBe(0)
    node.receives(
      "n3",
      Build.rejected({ term: 2, prev: 3, conflict: { index: 1, term: 0 }, round: round + 1 })
    )
    expect(node.replicatesTo("n3")).toMatchObject([{ prevLogIndex: 0, blocks: [{}, {}, {}] }])
  })
})

describe("a joining node", () => {
  const joining = () => follower({ term: 0, membership: { _tag: "Simple", voters: [], learners: [] } })

  it("knows no members and never becomes a candidate", () => {
    expect(joining().timesOut().timesOut().role).toBe("Follower")
  })

  it("accepts the log of a leader that sends it the membership, and learns the members from the log", () => {
    const membership = Build.membership({ voters: 3, learners: 1 })
    const four = Build.configuration({ index: 1, term: 2 }, membership)
    const node = joining()
    const append = Build.appendEntries({ term: 2, prev: Build.start, blocks: [four] })
    expect(node.receives("n2", append).sent).toEqual([])
    node.receives("n2", { ...append, configuration: { index: index(1), membership } })
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 1 })]])
    expect(node.members).toBe("n1 n2 n3 | n4")
  })
})

describe("a member that moves to another address", () => {
  it("keeps its role and its progress", () => {
    const node = settled({ learners: 1 }).changes(move("n2", "memory:elsewhere"))
    acknowledgedBy(node, "n2", "n3").changes(move("n4", "memory:nowhere"))
    const { voters, learners } = node.state.membership
    expect([voters[1], learners]).toEqual([
      { ...Build.voter("n2"), address: "memory:elsewhere" },
      [{ id: "n4", address: "memory:nowhere" }]
    ])
    expect(node.progress("n2").matchIndex).toBe(2)
  })
})
