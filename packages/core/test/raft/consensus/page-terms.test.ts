/** A page that was read in an earlier term may end with entries that were truncated since. */
import { expect, it } from "vitest"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as Build from "../../support/consensus/Build.ts"
import { leader, term } from "../../support/consensus/Harness.ts"
import { at } from "../../support/consensus/Snapshots.ts"

/** The last terms of the blocks that the leader of term 4 sends from a page, to a peer that has one entry. */
const sendPage = (readInTerm: number, terms: ReadonlyArray<number>) => {
  const node = leader({ term: 4, snapshot: at(3, 3) })
  node.replicatesTo("n2")
  node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: at(2, 0) }))
  const page = RaftLog.fromBlocks(Build.blocks(terms, 2), Build.logBase(at(1, 1)))
  node.happens({ _tag: "PageRead", term: term(readInTerm), peer: Build.id("n2"), page })
  return node
    .replicatesTo("n2")
    .flatMap((message) => (message._tag === "AppendEntries" ? message.blocks : []))
    .map(({ lastTerm }) => lastTerm)
}

it("a leader sends a page that it has read in this term", () => {
  expect(sendPage(4, [1, 3])).toContain(3)
})

it("a leader ignores a page that it read as the leader of an earlier term", () => {
  expect(sendPage(2, [1, 2])).toEqual([])
})
