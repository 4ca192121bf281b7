/**
 * Tests that a leader sends a page only if it has read it in its current term (`raft/consensus/CatchUp`).
 *
 * A _page_ is a range of entries that are no longer in a leader's memory, and that it reads from its disk for
 * a peer that is far behind. Such a read can finish after the node has lost its leadership and won it again.
 * The page may then end with entries that were truncated in between.
 *
 * The real rules run on the single node of `Harness.ts`. There is no disk: the test delivers the page.
 */
import { expect, it } from "vitest"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as Build from "../../support/consensus/Build.ts"
import { leader, term } from "../../support/consensus/Harness.ts"
import { at } from "../../support/consensus/Snapshots.ts"

/**
 * Gives the leader of term 4 a page with the entries 2 and 3, which have the terms `entryTerms`. Returns the
 * term of the last entry in each block that it then sends to the peer that needs them.
 */
const termsSentAfterPage = (options: {
  readonly readInTerm: number
  readonly entryTerms: ReadonlyArray<number>
}) => {
  // The leader's snapshot ends with entry 3, of term 3. n2 reports that it lacks everything from entry 2 on.
  const node = leader({ term: 4, snapshot: at(3, 3) })
  node.takeAppendsTo("n2")
  node.receives("n2", Build.rejected({ term: 4, prev: 3, conflict: at(2, 0) }))

  const page = RaftLog.fromBlocks(Build.blocks(options.entryTerms, 2), Build.logBase(at(1, 1)))
  node.happens({ _tag: "PageRead", term: term(options.readInTerm), peer: Build.id("n2"), page })
  return node
    .takeAppendsTo("n2")
    .flatMap((message) => (message._tag === "AppendEntries" ? message.blocks : []))
    .map(({ lastTerm }) => lastTerm)
}

it("a leader sends a page that it has read in this term", () => {
  expect(termsSentAfterPage({ readInTerm: 4, entryTerms: [1, 3] })).toContain(3)
})

it("a leader ignores a page that it read as the leader of an earlier term", () => {
  // The page's entry 3, of term 2, has since been replaced by the one of term 3.
  expect(termsSentAfterPage({ readInTerm: 2, entryTerms: [1, 2] })).toEqual([])
})
