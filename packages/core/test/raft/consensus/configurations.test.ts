/**
 * Tests which membership a node uses as its log grows, is truncated or is replaced by a snapshot (paper,
 * sections 6 and 7). A _configuration_ is a membership in a log entry.
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). A log is written as the list of its entries' terms. `at(2, 1)` is the entry with index 2 and
 * term 1.
 *
 * - `settledLeader()` is the leader of term 2, with the voters n1 to n3. Its no-op at index 1 is committed,
 *   so the next configuration gets index 2.
 * - `node.members` lists the voters, and after a "|" the learners. A new member begins as a learner.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { add, acknowledgedBy, promote, remove, settledLeader } from "../../support/consensus/Changes.ts"
import { follower, followerOf } from "../../support/consensus/Harness.ts"
import { at } from "../../support/consensus/Snapshots.ts"

/** A follower of n2 in term 2. Its uncommitted entry 2 is a configuration that adds the voter n4. */
const followerWithConfiguration = () => {
  const configuration = Build.configuration(at(2, 2), Build.membership({ voters: 4 }))
  const node = followerOf("n2", { term: 2, log: [1] })
  return node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 1), blocks: [configuration] }))
}

describe("a configuration is in force as soon as it is in the log (section 6)", () => {
  it("a leader uses a new configuration as soon as it appends it, before the change is complete", () => {
    const node = settledLeader().changes(add("n4"))
    expect(node.members).toBe("n1 n2 n3 | n4")
    expect(node.actionsOf("MembershipAppended")).toMatchObject([{ requestId: 1, index: 2, term: 2 }])
    expect(node.actionsOf("MembershipSettled")).toEqual([])
  })

  it("a change is complete when its configuration is committed", () => {
    const node = settledLeader()
      .changes(add("n4"))
      .receives("n2", Build.accepted({ term: 2, match: 2 }))
    expect(node.actionsOf("MembershipSettled")).toMatchObject([{ index: 2 }])
  })

  it("the leader starts to probe a new member and sends it the log", () => {
    const node = settledLeader().changes(add("n4"))
    expect(node.progress("n4")).toMatchObject({ mode: "Probe", matchIndex: 0, nextIndex: 3 })
    expect(node.takeAppendsTo("n4")).toHaveLength(1)

    // n4 rejects the probe, because its log is empty. It then gets the no-op and the configuration.
    node.receives(
      "n4",
      Build.rejected({ term: 2, prev: 2, conflict: at(1, 0), round: node.progress("n4").sentRound })
    )
    const blocks = node
      .takeAppendsTo("n4")
      .flatMap((message) => (message._tag === "AppendEntries" ? message.blocks : []))
    expect(Build.termsOf(blocks)).toEqual([2, 2])
  })

  it("the leader also probes a member that was removed and added again, because its disk may be a new one", () => {
    const node = settledLeader({ learners: 1 })
    // n2's acknowledgement commits each change.
    acknowledgedBy(node.changes(remove("n4")), "n2")
    acknowledgedBy(node.changes(add("n4")), "n2")
    expect(node.progress("n4")).toMatchObject({ mode: "Probe", matchIndex: 0 })
  })

  it("a follower uses a new configuration before it knows that the entry is committed", () => {
    const fourVoters = Build.configuration(at(1, 2), Build.membership({ voters: 4 }))
    const node = follower({ term: 2 }).receives(
      "n2",
      Build.appendEntries({ term: 2, prev: Build.beforeFirstEntry, blocks: [fourVoters] })
    )
    expect([node.members, node.state.commitIndex]).toEqual(["n1 n2 n3 n4", 0])
  })

  it("a new configuration is itself committed by a majority of its own voters", () => {
    const node = settledLeader({ learners: 1 }).changes(promote("n4"))
    // With the leader, n2 is a majority of the three old voters, but not of the four new ones.
    node.receives("n2", Build.accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(1)
    node.receives("n4", Build.accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("a durable configuration is in force again after a restart", () => {
    const node = settledLeader().changes(add("n4")).crashesAndRestarts()
    expect(node.members).toBe("n1 n2 n3 | n4")
  })

  it("a configuration that was not durable is not in force after a restart", () => {
    const node = settledLeader().withSlowDisk().changes(add("n4")).crashesAndRestarts()
    expect(node.members).toBe("n1 n2 n3")
  })
})

describe("a truncation that removes a configuration brings the previous one into force", () => {
  it("if the configuration was the first removed entry", () => {
    const node = followerWithConfiguration()
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3] }))
    expect([node.log, node.members]).toEqual([[1, 3], "n1 n2 n3"])
  })

  it("if the configuration was after the first removed entry", () => {
    const node = followerWithConfiguration()
    node.receives("n3", Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, entries: [3, 3] }))
    expect([node.log, node.members]).toEqual([[3, 3], "n1 n2 n3"])
  })

  it("but not if all removed entries are after the configuration", () => {
    const node = followerWithConfiguration()
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(2, 2), entries: [2] }))
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(2, 2), entries: [3] }))
    expect([node.log, node.members]).toEqual([[1, 2, 3], "n1 n2 n3 n4"])
  })

  it("also if the node has restarted in between", () => {
    const node = followerWithConfiguration().crashesAndRestarts()
    expect(node.members).toBe("n1 n2 n3 n4")
    node.receives("n3", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3] }))
    expect(node.members).toBe("n1 n2 n3")
  })
})

describe("snapshots carry the configuration of their index (section 7)", () => {
  it("an installed snapshot brings its configuration into force", () => {
    const node = followerOf("n2", { term: 2, log: [1] })
    node.receivesSnapshot("n2", at(5, 2), { membership: Build.membership({ voters: 5 }) })
    expect(node.members).toBe("n1 n2 n3 n4 n5")
  })

  it("a configuration after the last entry of the snapshot stays in force", () => {
    const node = followerWithConfiguration()
    node.receivesSnapshot("n2", at(1, 1), { membership: Build.membership({ voters: 3 }) })
    expect(node.members).toBe("n1 n2 n3 n4")
  })

  it("a snapshot that replaces the log also replaces the configurations in the log", () => {
    const node = followerWithConfiguration()
    // The snapshot's last entry conflicts with the log's entry 2.
    node.receivesSnapshot("n3", at(2, 3), { membership: Build.membership({ voters: 3 }) })
    expect(node.members).toBe("n1 n2 n3")
  })

  it("a compacted log keeps the configuration that was in force at its beginning", () => {
    // With this config, a snapshot removes all the entries that it covers from the log.
    const node = settledLeader({ config: { snapshotTrailingEntries: 0 } })
    acknowledgedBy(node.changes(add("n4")), "n2")
    node.takesSnapshot(at(2, 2))
    expect([node.base.index, node.members]).toEqual([2, "n1 n2 n3 | n4"])
    expect(node.state.configurations.later).toEqual([])
  })
})
