/** A node keeps committed entries that a leader lacks (paper, section 5.4). */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { follower, index } from "../../support/consensus/Harness.ts"
import { at, committed } from "../../support/consensus/Snapshots.ts"

const replacing = Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3] })
const contradicted = () => committed({ term: 2, log: [1, 2, 2] }).receives("n3", replacing)

describe("a node is contradicted, and changes nothing else,", () => {
  it.each([
    ["an append that removes a committed entry", replacing],
    ["an append after a different entry", Build.appendEntries({ term: 3, prev: at(2, 3) })],
    ["a snapshot that ends with a different entry", Build.installSnapshot({ term: 3, last: at(3, 3) })]
  ])("by %s", (_, message) => {
    const node = committed({ term: 2, log: [1, 2, 2] })
    const before = node.state
    expect(node.receives("n3", message).actions).toEqual([
      { _tag: "MessageDropped", from: "n3", message: message._tag, reason: "Contradicted" }
    ])
    expect(node.state).toEqual({ ...before, contradiction: { leader: "n3", index: 3 } })
  })

  it.each([
    ["follows", Build.appendEntries({ term: 3, prev: at(2, 3) })],
    ["contains", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3, 3, 3, 3] })]
  ])("by an append that %s a later term than its snapshot has", (_, message) => {
    const node = follower({ term: 2, snapshot: at(3, 2) }).receives("n3", message)
    expect([node.state.contradiction?.index, node.log]).toEqual([3, []])
  })

  it("only up to its durable entries, because a restart takes the index as committed", () => {
    const node = committed({ term: 2, log: [1, 2] }).withSlowDisk()
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(2, 2), entries: [2], commit: 3 }))
    expect(node.receives("n3", replacing).state).toMatchObject({
      commitIndex: 3,
      contradiction: { index: 2 }
    })
  })
})

it("a leader from before the node's snapshot is no contradiction, although a crash has lost the snapshot's term", () => {
  const node = follower({ term: 2, snapshot: at(3, 4) })
  node.receives("n3", Build.appendEntries({ term: 3, prev: at(3, 3) }))
  expect([node.state.contradiction, node.sent]).toEqual([undefined, []])
})

describe("a contradicted node", () => {
  it.each([
    ["a snapshot", Build.installSnapshot({ term: 3, last: at(9, 3) })],
    [
      "the heartbeat that goes with a snapshot",
      Build.appendEntries({ term: 3, prev: Build.start, commit: 9 })
    ],
    [
      "a read index",
      { _tag: "ReadIndexReply", term: replacing.term, requestId: 1, readIndex: index(1) } as const
    ]
  ])("drops %s", (_, message) => {
    expect(contradicted().receives("n3", message).actions).toMatchObject([{ reason: "Contradicted" }])
  })

  it("is no longer contradicted when a majority has continued its log, and not before", () => {
    const node = contradicted().receives("n2", Build.appendEntries({ term: 4, prev: at(3, 2), entries: [4] }))
    expect([node.log, node.state.contradiction?.leader]).toEqual([[1, 2, 2, 4], "n3"])
    node.receives("n2", Build.appendEntries({ term: 4, prev: at(4, 4), commit: 4 }))
    expect(node.state.contradiction).toBeUndefined()
  })
})
