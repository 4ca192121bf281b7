/**
 * Tests when a leader commits an entry (paper, sections 5.3 and 5.4.2, and figure 8).
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). A log is written as the list of its entries' terms. `leader` appends the no-op of its term to
 * the given log, so by default the no-op is entry 1. After `withSlowDisk`, a write finishes only when the
 * test calls `persists`.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { remove, settledLeader } from "../../support/consensus/Changes.ts"
import { candidate, leader } from "../../support/consensus/Harness.ts"

/** A follower's acknowledgement of all entries up to `match`. */
const { accepted } = Build

describe("an entry is committed when a majority has it (section 5.3)", () => {
  it("a single voter needs no acknowledgement", () => {
    const node = leader({ term: 2, voters: 1 })
    expect(node.state.commitIndex).toBe(1)
    // An acknowledgement in its own name changes nothing.
    node.receives("n1", accepted({ term: 2, match: 1 }))
    expect(node.state.commitIndex).toBe(1)
  })

  it.each([
    { voters: 2, others: 1 },
    { voters: 3, others: 1 },
    { voters: 4, others: 2 },
    { voters: 5, others: 2 },
    { voters: 6, others: 3 }
  ])("with $voters voters the leader needs acknowledgements from $others others", ({ voters, others }) => {
    const node = leader({ term: 2, voters })
    const followers = Array.from({ length: others }, (_, at) => `n${at + 2}`)
    for (const follower of followers) {
      expect(node.state.commitIndex).toBe(0)
      node.receives(follower, accepted({ term: 2, match: 1 }))
    }
    expect(node.state.commitIndex).toBe(1)
  })

  it("two acknowledgements from one follower count once", () => {
    const node = leader({ term: 2, voters: 5 })
      .receives("n2", accepted({ term: 2, match: 1 }))
      .receives("n2", accepted({ term: 2, match: 1 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("learners and non-members do not count", () => {
    const node = leader({ term: 2, voters: 3, learners: 2 })
    // n4 and n5 are the learners.
    for (const peer of ["n4", "n5", "n9"]) node.receives(peer, accepted({ term: 2, match: 1 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("a removed voter does not count", () => {
    // `settledLeader` has committed its no-op. The removal of n4 is entry 2, and needs two of n1, n2 and n3.
    const node = settledLeader({ voters: 4 }).changes(remove("n4"))
    node.receives("n4", accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(1)
    node.receives("n2", accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("a follower that is catching up counts only for the entries that it has", () => {
    // n2 has the two old entries, but not the no-op at index 3.
    const node = leader({ term: 2, log: [1, 1] }).receives("n2", accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("the leader counts itself only after the entry is on its disk", () => {
    const node = leader({ term: 2 })
      .withSlowDisk()
      .proposes("a")
      .receives("n2", accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(1)
    node.persists()
    expect(node.state.commitIndex).toBe(2)
  })

  it("a single voter commits an entry only after the entry is on its disk", () => {
    const node = leader({ term: 2, voters: 1 }).withSlowDisk().proposes("a")
    expect(node.state.commitIndex).toBe(1)
    node.persists()
    expect(node.state.commitIndex).toBe(2)
  })

  it("an entry is committed before it is on the leader's disk if the followers are a majority", () => {
    const node = leader({ term: 2 }).withSlowDisk().proposes("a")
    node.receives("n2", accepted({ term: 2, match: 2 })).receives("n3", accepted({ term: 2, match: 2 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("in a joint membership a majority of both sets must have the entry (section 6)", () => {
    const withN2AndN3 = ["n1", "n2", "n3"]
    const withN4AndN5 = ["n1", "n4", "n5"]
    for (const sets of [
      { voters: withN2AndN3, outgoing: withN4AndN5 },
      { voters: withN4AndN5, outgoing: withN2AndN3 }
    ]) {
      const node = leader({ term: 2, membership: Build.joint(sets) })
      node.receives("n2", accepted({ term: 2, match: 1 })).receives("n3", accepted({ term: 2, match: 1 }))
      expect(node.state.commitIndex).toBe(0)
      node.receives("n5", accepted({ term: 2, match: 1 }))
      expect(node.state.commitIndex).toBe(1)
    }
  })

  it("the commit index never decreases", () => {
    const node = leader({ term: 2 })
      .proposes("a")
      .receives("n2", accepted({ term: 2, match: 2 }))
    node.receives("n2", accepted({ term: 2, match: 1 })).receives("n3", accepted({ term: 2, match: 1 }))
    expect(node.state.commitIndex).toBe(2)
  })
})

describe("figure 8 (section 5.4.2)", () => {
  it("an entry of an older term is not committed by counting replicas", () => {
    // The node is S1 in part (c) of the figure. It leads term 4, and replicates entry 2, which is of term 2.
    const node = leader({ term: 4, log: [1, 2], voters: 5 })
    node.receives("n2", accepted({ term: 4, match: 2 })).receives("n3", accepted({ term: 4, match: 2 }))
    node.receives("n4", accepted({ term: 4, match: 2 })).receives("n5", accepted({ term: 4, match: 2 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("an entry of an older term is committed together with one of the leader's own term", () => {
    // As in part (e): once a majority has entry 3, which is of term 4, entry 2 can no longer be lost.
    const node = leader({ term: 4, log: [1, 2], voters: 5 }).receives("n2", accepted({ term: 4, match: 3 }))
    expect(node.state.commitIndex).toBe(0)
    node.receives("n3", accepted({ term: 4, match: 3 }))
    expect(node.state.commitIndex).toBe(3)
  })

  it("entries of an older term and the no-op are committed when the leader's own disk completes the majority", () => {
    const node = candidate({ term: 4, log: [1, 2] }).withSlowDisk()
    node
      .receives("n2", Build.voteReply({ term: 4, granted: true }))
      .receives("n2", accepted({ term: 4, match: 3 }))
    expect(node.state.commitIndex).toBe(0)
    node.persists()
    expect(node.state.commitIndex).toBe(3)
  })
})
