/**
 * Tests what a node does about a _contradiction_: a leader's message which shows that the leader lacks
 * entries that are committed on this node (see `Contradiction`). Raft rules that out (paper, section 5.4),
 * unless a voter's disk was rolled back. This node may then have the last copy of acknowledged writes, so it
 * keeps them and records the contradiction.
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). A log is written as the list of its entries' terms. `at(2, 1)` is the entry with index 2 and
 * term 1. `committedFollower` is a follower of n2 that knows its whole log to be committed. The contradicting
 * leader is n3, in term 3.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { follower, index } from "../../support/consensus/Harness.ts"
import { at, committedFollower } from "../../support/consensus/Snapshots.ts"

/** An append that would replace entry 2 and all later ones with an entry of term 3. */
const replacing = Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3] })

/** A node that has recorded a contradiction of its three committed entries. */
const contradicted = () => committedFollower({ term: 2, log: [1, 2, 2] }).receives("n3", replacing)

describe("a node records a contradiction", () => {
  it.each([
    ["an append that removes a committed entry", replacing],
    [
      "an append whose previous entry differs from a committed one",
      Build.appendEntries({ term: 3, prev: at(2, 3) })
    ],
    [
      "a snapshot whose last entry differs from a committed one",
      Build.installSnapshot({ term: 3, last: at(3, 3) })
    ]
  ])("and changes nothing else when it receives %s", (_, message) => {
    const node = committedFollower({ term: 2, log: [1, 2, 2] })
    const before = node.state
    expect(node.receives("n3", message).actions).toEqual([
      { _tag: "MessageDropped", from: "n3", message: message._tag, reason: "Contradicted" }
    ])
    expect(node.state).toEqual({ ...before, contradiction: { leader: "n3", index: 3 } })
  })

  // The node no longer has the entries up to 3, but it knows that none of them can be of a term after 2.
  it.each([
    ["follows", Build.appendEntries({ term: 3, prev: at(2, 3) })],
    ["contains", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3, 3, 3, 3] })]
  ])(
    "and changes nothing else when an append %s an entry within its snapshot, but of a later term",
    (_, message) => {
      const node = follower({ term: 2, snapshot: at(3, 2) })
      const before = node.state
      node.receives("n3", message)
      expect(node.log).toEqual([])
      expect(node.state).toEqual({ ...before, contradiction: { leader: "n3", index: 3 } })
    }
  )

  it("only up to its last durable entry, because a restart treats the recorded index as committed", () => {
    const node = committedFollower({ term: 2, log: [1, 2] }).withSlowDisk()
    // Entry 3 is committed, but has not reached this node's disk.
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(2, 2), entries: [2], commit: 3 }))
    expect(node.receives("n3", replacing).state).toMatchObject({
      commitIndex: 3,
      contradiction: { index: 2 }
    })
  })
})

it("a leader of an earlier term than the node's snapshot causes no contradiction", () => {
  // The node crashed after it had stored a snapshot of term 4, but before it had stored that term. A leader
  // of term 3 need not have entries that were committed in term 4.
  const node = follower({ term: 2, snapshot: at(3, 4) })
  node.receives("n3", Build.appendEntries({ term: 3, prev: at(3, 3) }))
  expect([node.state.contradiction, node.sent]).toEqual([undefined, []])
})

describe("a contradicted node", () => {
  // None of these messages conflicts with the node's log, but none shows that the leader has its entries.
  it.each([
    ["a snapshot", Build.installSnapshot({ term: 3, last: at(9, 3) })],
    [
      "a heartbeat that names index 0, as a leader sends during a snapshot transfer",
      Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, commit: 9 })
    ],
    [
      "a read index",
      { _tag: "ReadIndexReply", term: replacing.term, requestId: 1, readIndex: index(1) } as const
    ]
  ])("drops %s", (_, message) => {
    expect(contradicted().receives("n3", message).actions).toMatchObject([{ reason: "Contradicted" }])
  })

  it("clears the contradiction when a later entry is committed, but not when it is only appended", () => {
    const node = contradicted().receives("n2", Build.appendEntries({ term: 4, prev: at(3, 2), entries: [4] }))
    expect(node.log).toEqual([1, 2, 2, 4])
    expect(node.state.contradiction?.leader).toBe("n3")
    node.receives("n2", Build.appendEntries({ term: 4, prev: at(4, 4), commit: 4 }))
    expect(node.state.contradiction).toBeUndefined()
  })
})
