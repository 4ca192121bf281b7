/**
 * Which membership is in force where in the log (paper, sections 6 and 7).
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { add, acknowledgedBy, promote, remove, settled } from "../../support/consensus/Changes.ts"
import { follower, followerOf } from "../../support/consensus/Harness.ts"

describe("a configuration is in force as soon as it is in the log (section 6)", () => {
  it("a leader uses a new configuration as soon as it appends it, before the change is complete", () => {
    const node = settled().changes(add("n4"))
    expect(node.members).toBe("n1 n2 n3 | n4")
    expect(node.actionsOf("MembershipAppended")).toMatchObject([{ requestId: 1, index: 2, term: 2 }])
    expect(node.actionsOf("MembershipSettled")).toEqual([])
  })

  it("a change is complete when its configuration is committed", () => {
    const node = settled()
      .changes(add("n4"))
      .receives("n2", Build.accepted({ term: 2, match: 2 }))
    expect(node.actionsOf("MembershipSettled")).toMatchObject([{ index: 2 }])
  })

  it("the leader starts to probe a new member and sends it the log", () => {
    const node = settled().changes(add("n4"))
    expect(node.progress("n4")).toMatchObject({ mode: "Probe", matchIndex: 0, nextIndex: 3 })
    expect(node.replicatesTo("n4")).toHaveLength(1)
  })

  it("the leader also probes a member that was removed and added again, because its disk may be a new one", () => {
    const node = acknowledgedBy(
      acknowledgedBy(settled({ learners: 1 }).changes(remove("n4")), "n2").changes(add("n4")),
      "n2"
    )
    expect(node.progress("n4")).toMatchObject({ mode: "Probe", matchIndex: 0 })
  })

  it("a follower uses a new configuration before it knows that the entry is committed", () => {
    const four = Build.configuration({ index: 1, term: 2 }, Build.membership({ voters: 4 }))
    const node = follower({ term: 2 }).receives(
      "n2",
      Build.appendEntries({ term: 2, prev: Build.start, blocks: [four] })
    )
    expect([node.members, node.state.commitIndex]).toEqual(["n1 n2 n3 n4", 0])
  })

  it("a new configuration is itself committed by a majority of its own voters", () => {
    const node = settled({ learners: 1 }).changes(promote("n4"))
    node.receives("n2", Build.accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(1)
    node.receives("n4", Build.accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("a durable configuration is in force again after a restart", () => {
    const node = settled().changes(add("n4")).crashesAndRestarts()
    expect(node.members).toBe("n1 n2 n3 | n4")
  })

  it("a configuration that was not durable is not in force after a restart", () => {
    const node = settled().withSlowDisk().changes(add("n4")).crashesAndRestarts()
    expect(node.members).toBe("n1 n2 n3")
  })
})

describe("a truncation that removes a configuration brings the previous one into force", () => {
  const withConfiguration = () =>
    followerOf("n2", { term: 2, log: [1] }).receives(
      "n2",
      Build.appendEntries({
        term: 2,
        prev: { index: 1, term: 1 },
        blocks: [Build.configuration({ index: 2, term: 2 }, Build.membership({ voters: 4 }))]
      })
    )

  it("if the configuration was the first removed entry", () => {
    const node = withConfiguration()
    node.receives("n3", Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [3] }))
    expect([node.log, node.members]).toEqual([[1, 3], "n1 n2 n3"])
  })

  it("if the configuration was after the first removed entry", () => {
    const node = withConfiguration()
    node.receives("n3", Build.appendEntries({ term: 3, prev: Build.start, entries: [3, 3] }))
    expect([node.log, node.members]).toEqual([[3, 3], "n1 n2 n3"])
  })

  it("but not if all removed entries are after the configuration", () => {
    const node = withConfiguration()
    node.receives("n2", Build.appendEntries({ term: 2, prev: { index: 2, term: 2 }, entries: [2] }))
    node.receives("n3", Build.appendEntries({ term: 3, prev: { index: 2, term: 2 }, entries: [3] }))
    expect([node.log, node.members]).toEqual([[1, 2, 3], "n1 n2 n3 n4"])
  })

  it("also if the node has restarted in between", () => {
    const node = withConfiguration().crashesAndRestarts()
    expect(node.members).toBe("n1 n2 n3 n4")
    node.receives("n3", Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [3] }))
    expect(node.members).toBe("n1 n2 n3")
  })
})

describe("snapshots carry the configuration of their index (section 7)", () => {
  it("an installed snapshot brings its configuration into force", () => {
    const node = followerOf("n2", { term: 2, log: [1] })
    node.hasReceived("n2", { index: 5, term: 2 }, { membership: Build.membership({ voters: 5 }) })
    expect(node.members).toBe("n1 n2 n3 n4 n5")
  })

  it("a configuration after the last entry of the snapshot stays in force", () => {
    const node = followerOf("n2", { term: 2, log: [1] })
    const configuration = Build.configuration({ index: 2, term: 2 }, Build.membership({ voters: 4 }))
    node.receives(
      "n2",
      Build.appendEntries({ term: 2, prev: { index: 1, term: 1 }, blocks: [configuration], commit: 0 })
    )
    node.hasReceived("n2", { index: 1, term: 1 }, { membership: Build.membership({ voters: 3 }) })
    expect(node.members).toBe("n1 n2 n3 n4")
  })

  it("a snapshot that replaces the log also replaces the configurations in the log", () => {
    const node = followerOf("n2", { term: 2, log: [1] })
    const configuration = Build.configuration({ index: 2, term: 2 }, Build.membership({ voters: 4 }))
    node.receives(
      "n2",
      Build.appendEntries({ term: 2, prev: { index: 1, term: 1 }, blocks: [configuration] })
    )
    node.hasReceived("n3", { index: 2, term: 3 }, { membership: Build.membership({ voters: 3 }) })
    expect(node.members).toBe("n1 n2 n3")
  })

  it("a compacted log keeps the configuration that was in force at its beginning", () => {
    const node = acknowledgedBy(settled({ config: { snapshotTrailingEntries: 0 } }).changes(add("n4")), "n2")
    node.hasTaken({ index: 2, term: 2 })
    expect([node.base.index, node.members]).toEqual([2, "n1 n2 n3 | n4"])
    expect(node.state.configurations.later).toEqual([])
  })
})
