/**
 * The follower's half of replication and the Log Matching Property (paper, figure 2 and section 5.3).
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, leader } from "../../support/consensus/Harness.ts"

const at = (index: number, term: number): Build.Place => ({ index, term })

describe("the consistency check (section 5.3)", () => {
  it("a follower appends entries after a matching entry, and reports its match index", () => {
    const node = follower({ term: 2, log: [1, 1] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(2, 1), entries: [2, 2], round: 7 }))
    expect(node.log).toEqual([1, 1, 2, 2])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 4, round: 7 })]])
  })

  it("a follower whose log is too short rejects the append, and reports where its log ends", () => {
    const node = follower({ term: 2, log: [1] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(3, 2), entries: [2], round: 7 }))
    expect(node.log).toEqual([1])
    expect(node.sent).toEqual([["n2", Build.rejected({ term: 2, prev: 3, conflict: at(2, 0), round: 7 })]])
  })

  it("a follower with another term at prevLogIndex rejects the append, and reports where that term begins", () => {
    const node = follower({ term: 5, log: [1, 2, 2, 2, 3] })
    node.receives("n2", Build.appendEntries({ term: 5, prev: at(4, 4), entries: [5] }))
    expect(node.log).toEqual([1, 2, 2, 2, 3])
    expect(node.sent).toEqual([["n2", Build.rejected({ term: 5, prev: 4, conflict: at(2, 2) })]])
  })

  it("a follower with an empty log appends the first entries", () => {
    const node = follower({ term: 1 }).receives(
      "n2",
      Build.appendEntries({ term: 1, prev: Build.start, entries: [1] })
    )
    expect(node.log).toEqual([1])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 1, match: 1 })]])
  })
})

describe("conflicts (section 5.3)", () => {
  it("a conflict removes the conflicting entry and all entries after it", () => {
    const node = follower({ term: 4, log: [1, 2, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 4, prev: at(1, 1), entries: [3] }))
    expect(node.log).toEqual([1, 3])
    expect(node.storedLog).toEqual([1, 3])
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 2, lastIndex: 2 }])
  })

  it("matching entries before the conflict stay", () => {
    const node = follower({ term: 4, log: [1, 1, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 4, prev: Build.start, entries: [1, 1, 2, 4, 4] }))
    expect(node.log).toEqual([1, 1, 2, 4, 4])
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 4, lastIndex: 5 }])
  })

  it("an old append with fewer entries does not truncate the log", () => {
    const node = follower({ term: 2, log: [1, 2, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 1), entries: [2] }))
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 1) }))
    expect(node.log).toEqual([1, 2, 2, 2])
    expect(node.actionsOf("Persist")).toEqual([])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 1 })]])
  })

  it("an append that overlaps the log adds only the new entries", () => {
    const node = follower({ term: 2, log: [1, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 1), entries: [2, 2, 2, 2] }))
    expect(node.log).toEqual([1, 2, 2, 2, 2])
    expect(node.actionsOf("Persist")[0]?.truncateFrom).toBe(undefined)
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 5 })]])
  })

  it("a repeated append changes nothing and is acknowledged again", () => {
    const append = Build.appendEntries({ term: 2, prev: at(1, 1), entries: [2, 2] })
    const node = follower({ term: 2, log: [1] })
      .receives("n2", append)
      .receives("n2", append)
    expect(node.log).toEqual([1, 2, 2])
    expect(node.actionsOf("Persist")).toEqual([])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 3 })]])
  })
})

describe("invalid appends", () => {
  const [first, second] = Build.blocks([1, 2])

  it("an append with a gap between its blocks is dropped", () => {
    const node = follower({ term: 2 })
    const [far] = Build.blocks([2], 3)
    const message = {
      ...Build.appendEntries({ term: 2, prev: Build.start, commit: 3 }),
      blocks: [first!, far!]
    }
    node.receives("n2", message)
    expect(node.log).toEqual([])
    expect(node.state.commitIndex).toBe(0)
    expect(node.sent).toEqual([])
  })

  it("an append with a gap before its first block is dropped", () => {
    const node = follower({ term: 2 })
    node.receives("n2", { ...Build.appendEntries({ term: 2, prev: Build.start }), blocks: [second!] })
    expect(node.log).toEqual([])
    expect(node.sent).toEqual([])
  })

  it("an append with decreasing terms, or with a term above the message's, is dropped", () => {
    const node = follower({ term: 2, log: [2] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 2), entries: [1] }))
    node.receives("n2", Build.appendEntries({ term: 2, prev: at(1, 2), entries: [3] }))
    expect(node.log).toEqual([2])
    expect(node.sent).toEqual([])
  })
})

describe("learning the commit index (figure 2, receiver step 5)", () => {
  it("a follower commits up to the leader's commit index", () => {
    const node = follower({ term: 1 })
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.start, entries: [1, 1, 1], commit: 2 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("a heartbeat commits at most up to prevLogIndex, which it has verified", () => {
    const node = follower({ term: 3, log: [1, 1, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(2, 1), commit: 4 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("an append commits at most up to its own last entry", () => {
    const node = follower({ term: 3, log: [1, 2, 2, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(1, 1), entries: [3], commit: 9 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("a rejected append commits nothing", () => {
    const node = follower({ term: 3, log: [1, 2] })
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(2, 3), commit: 2 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("the commit index never decreases", () => {
    const node = follower({ term: 1, log: [1, 1] })
    node.receives("n2", Build.appendEntries({ term: 1, prev: at(2, 1), commit: 2 }))
    node.receives("n2", Build.appendEntries({ term: 1, prev: at(1, 1), commit: 1 }))
    expect(node.state.commitIndex).toBe(2)
  })
})

describe("a CommitNotice", () => {
  it("raises the commit index and is not answered", () => {
    const node = follower({ term: 1 })
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.start, entries: [1, 1] }))
    node.receives("n2", Build.commitNotice({ term: 1, commit: 2 }))
    expect(node.state.commitIndex).toBe(2)
    expect(node.sent).toEqual([])
  })

  it("commits at most the entries that an append of this term has verified", () => {
    const node = follower({ term: 3, log: [1, 1, 2, 2] })
    node.receives("n2", Build.commitNotice({ term: 3, commit: 4 }))
    expect(node.state.commitIndex).toBe(0)
    node.receives("n2", Build.appendEntries({ term: 3, prev: at(2, 1) }))
    node.receives("n2", Build.commitNotice({ term: 3, commit: 4 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("commits up to the longest verified append, although an older and shorter one arrived later", () => {
    const node = follower({ term: 1 })
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.start, entries: [1, 1] }))
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.start, entries: [1] }))
    node.receives("n2", Build.commitNotice({ term: 1, commit: 2 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("does not commit entries whose append has not arrived yet", () => {
    const node = follower({ term: 1, log: [1] })
    node.receives("n2", Build.appendEntries({ term: 1, prev: at(1, 1) }))
    node.receives("n2", Build.commitNotice({ term: 1, commit: 2 }))
    expect(node.state.commitIndex).toBe(1)
    node.receives("n2", Build.appendEntries({ term: 1, prev: at(1, 1), entries: [1], commit: 1 }))
    expect(node.state.commitIndex).toBe(1)
  })

  it("counts as a message of the leader: it postpones the election and raises the term, unless its term is old", () => {
    const node = follower({ term: 1, log: [1] })
    node.nowMillis = 400
    node.receives("n2", Build.commitNotice({ term: 2, commit: 1 }))
    expect(node.state.currentTerm).toBe(2)
    expect(node.state.commitIndex).toBe(0)
    expect(node.state.role).toMatchObject({ _tag: "Follower", leader: "n2", leaderContactMillis: 400 })
    node.nowMillis = 500
    node.receives("n3", Build.commitNotice({ term: 1, commit: 1 }))
    expect(node.state.role).toMatchObject({ leader: "n2", leaderContactMillis: 400 })
    expect(node.sent).toEqual([])
  })
})

describe("figure 7: a new leader makes each follower's log equal to its own", () => {
  const leaderLog = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6]

  it.each([
    ["a", [1, 1, 1, 4, 4, 5, 5, 6, 6]],
    ["b", [1, 1, 1, 4]],
    ["c", [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6]],
    ["d", [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]],
    ["e", [1, 1, 1, 4, 4, 4, 4]],
    ["f", [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3]]
  ])("follower %s", (_, log) => {
    const leading = leader({ term: 8, log: leaderLog })
    const following = followerOf("n2", { term: 7, log })
    let roundTrips = 0
    for (let sent = leading.replicatesTo("n2"); sent.length > 0; sent = leading.replicatesTo("n2")) {
      for (const message of sent) {
        roundTrips++
        following.receives("n2", message)
        for (const [, reply] of following.sent) leading.receives("n2", reply)
      }
    }
    expect(following.log).toEqual([...leaderLog, 8])
    expect(leading.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: 11 })
    // One probe, one more for each conflicting term, and the notice of the commit index.
    const conflictingTerms = new Set(
      log.slice(log.findIndex((term, position) => term !== leaderLog[position]))
    ).size
    expect(roundTrips).toBeLessThanOrEqual(2 + conflictingTerms + 1)
  })
})
