/**
 * Tests the follower's half of replication, which maintains the Log Matching Property
 * (`raft/consensus/LogMatching`). The sections and figures are those of the Raft paper.
 *
 * The real rules run on the single node n1 of `Harness.ts`, and the test plays its leader. A log, and the
 * `entries` of an append, are written as the list of the entries' terms. An entry is _verified_ once an
 * append of the current term has shown that the follower's log matches the leader's up to that entry.
 */
import { describe, expect, it } from "vitest"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, leader, type Subject } from "../../support/consensus/Harness.ts"

/** The number of a round of heartbeats. It is arbitrary, and a reply must echo it. */
const round = 7

describe("the consistency check (section 5.3)", () => {
  it("a follower appends entries after a matching entry, and reports its match index", () => {
    const node = follower({ term: 2, log: [1, 1] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: { index: 2, term: 1 }, entries: [2, 2], round }))
    expect(node.log).toEqual([1, 1, 2, 2])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 4, round })]])
  })

  it("a follower whose log is too short rejects the append, and reports where its log ends", () => {
    const node = follower({ term: 2, log: [1] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: { index: 3, term: 2 }, entries: [2], round }))
    expect(node.log).toEqual([1])
    // A conflict with term 0 names the first index that the follower lacks.
    expect(node.sent).toEqual([
      ["n2", Build.rejected({ term: 2, prev: 3, conflict: { index: 2, term: 0 }, round })]
    ])
  })

  it("a follower with another term at prevLogIndex rejects the append, and reports where that term begins", () => {
    const node = follower({ term: 5, log: [1, 2, 2, 2, 3] })
    node.receives("n2", Build.appendEntries({ term: 5, prev: { index: 4, term: 4 }, entries: [5] }))
    expect(node.log).toEqual([1, 2, 2, 2, 3])
    expect(node.sent).toEqual([["n2", Build.rejected({ term: 5, prev: 4, conflict: { index: 2, term: 2 } })]])
  })

  it("a follower with an empty log appends the first entries", () => {
    const node = follower({ term: 1 }).receives(
      "n2",
      Build.appendEntries({ term: 1, prev: Build.beforeFirstEntry, entries: [1] })
    )
    expect(node.log).toEqual([1])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 1, match: 1 })]])
  })
})

describe("conflicts (section 5.3)", () => {
  it("a conflict removes the conflicting entry and all entries after it", () => {
    const node = follower({ term: 4, log: [1, 2, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 4, prev: { index: 1, term: 1 }, entries: [3] }))
    expect(node.log).toEqual([1, 3])
    expect(node.storedLog).toEqual([1, 3])
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 2, lastIndex: 2 }])
  })

  it("matching entries before the conflict stay", () => {
    const node = follower({ term: 4, log: [1, 1, 2, 2] })
    node.receives(
      "n2",
      Build.appendEntries({ term: 4, prev: Build.beforeFirstEntry, entries: [1, 1, 2, 4, 4] })
    )
    expect(node.log).toEqual([1, 1, 2, 4, 4])
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 4, lastIndex: 5 }])
  })

  it("an old append with fewer entries does not truncate the log", () => {
    const node = follower({ term: 2, log: [1, 2, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: { index: 1, term: 1 }, entries: [2] }))
    node.receives("n2", Build.appendEntries({ term: 2, prev: { index: 1, term: 1 } }))
    expect(node.log).toEqual([1, 2, 2, 2])
    expect(node.actionsOf("Persist")).toEqual([])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 1 })]])
  })

  it("an append that overlaps the log adds only the new entries", () => {
    const node = follower({ term: 2, log: [1, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: { index: 1, term: 1 }, entries: [2, 2, 2, 2] }))
    expect(node.log).toEqual([1, 2, 2, 2, 2])
    expect(node.actionsOf("Persist")[0]?.truncateFrom).toBe(undefined)
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 5 })]])
  })

  it("a repeated append changes nothing and is acknowledged again", () => {
    const append = Build.appendEntries({ term: 2, prev: { index: 1, term: 1 }, entries: [2, 2] })
    const node = follower({ term: 2, log: [1] })
      .receives("n2", append)
      .receives("n2", append)
    expect(node.log).toEqual([1, 2, 2])
    expect(node.actionsOf("Persist")).toEqual([])
    expect(node.sent).toEqual([["n2", Build.accepted({ term: 2, match: 3 })]])
  })
})

describe("invalid appends", () => {
  /** Encodes one entry. An append carries its entries in blocks, each of which names its first index. */
  const blocksWithOnly = ({ index, term }: Build.IndexAndTerm) => Build.blocks([term], index)

  it("an append with a gap between its blocks is dropped", () => {
    const node = follower({ term: 2 })
    const entriesOneAndThree = [
      ...blocksWithOnly({ index: 1, term: 1 }),
      ...blocksWithOnly({ index: 3, term: 2 })
    ]
    node.receives(
      "n2",
      Build.appendEntries({ term: 2, prev: Build.beforeFirstEntry, blocks: entriesOneAndThree, commit: 3 })
    )
    expect(node.log).toEqual([])
    expect(node.state.commitIndex).toBe(0)
    expect(node.sent).toEqual([])
  })

  it("an append with a gap before its first block is dropped", () => {
    const node = follower({ term: 2 })
    const entryTwo = blocksWithOnly({ index: 2, term: 2 })
    node.receives("n2", Build.appendEntries({ term: 2, prev: Build.beforeFirstEntry, blocks: entryTwo }))
    expect(node.log).toEqual([])
    expect(node.sent).toEqual([])
  })

  it.each([
    ["a lower term than the entry before it", 1],
    ["a higher term than the message", 3]
  ])("an append whose entry has %s is dropped", (_, entryTerm) => {
    const node = follower({ term: 2, log: [2] })
    node.receives("n2", Build.appendEntries({ term: 2, prev: { index: 1, term: 2 }, entries: [entryTerm] }))
    expect(node.log).toEqual([2])
    expect(node.sent).toEqual([])
  })
})

describe("learning the commit index (figure 2, receiver step 5)", () => {
  it("a follower commits up to the leader's commit index", () => {
    const node = follower({ term: 1 })
    node.receives(
      "n2",
      Build.appendEntries({ term: 1, prev: Build.beforeFirstEntry, entries: [1, 1, 1], commit: 2 })
    )
    expect(node.state.commitIndex).toBe(2)
  })

  it("a heartbeat commits at most up to prevLogIndex, which it has verified", () => {
    const node = follower({ term: 3, log: [1, 1, 2, 2] })
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 2, term: 1 }, commit: 4 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("an append commits at most up to its own last entry", () => {
    const node = follower({ term: 3, log: [1, 2, 2, 2, 2] })
    node.receives(
      "n2",
      Build.appendEntries({ term: 3, prev: { index: 1, term: 1 }, entries: [3], commit: 9 })
    )
    expect(node.state.commitIndex).toBe(2)
  })

  it("a rejected append commits nothing", () => {
    const node = follower({ term: 3, log: [1, 2] })
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 2, term: 3 }, commit: 2 }))
    expect(node.state.commitIndex).toBe(0)
  })

  it("an old append with a lower commit index does not lower the follower's", () => {
    const node = follower({ term: 1, log: [1, 1] })
    node.receives("n2", Build.appendEntries({ term: 1, prev: { index: 2, term: 1 }, commit: 2 }))
    node.receives("n2", Build.appendEntries({ term: 1, prev: { index: 1, term: 1 }, commit: 1 }))
    expect(node.state.commitIndex).toBe(2)
  })
})

describe("a CommitNotice, which carries only the leader's commit index,", () => {
  it("raises the commit index and is not answered", () => {
    const node = follower({ term: 1 })
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.beforeFirstEntry, entries: [1, 1] }))
    node.receives("n2", Build.commitNotice({ term: 1, commit: 2 }))
    expect(node.state.commitIndex).toBe(2)
    expect(node.sent).toEqual([])
  })

  it("commits at most the entries that an append of this term has verified", () => {
    const node = follower({ term: 3, log: [1, 1, 2, 2] })
    node.receives("n2", Build.commitNotice({ term: 3, commit: 4 }))
    expect(node.state.commitIndex).toBe(0)
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 2, term: 1 } }))
    node.receives("n2", Build.commitNotice({ term: 3, commit: 4 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("commits up to the longest verified append, although an older and shorter one arrived later", () => {
    const node = follower({ term: 1 })
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.beforeFirstEntry, entries: [1, 1] }))
    node.receives("n2", Build.appendEntries({ term: 1, prev: Build.beforeFirstEntry, entries: [1] }))
    node.receives("n2", Build.commitNotice({ term: 1, commit: 2 }))
    expect(node.state.commitIndex).toBe(2)
  })

  it("does not commit entries whose append has not arrived yet", () => {
    const node = follower({ term: 1, log: [1] })
    node.receives("n2", Build.appendEntries({ term: 1, prev: { index: 1, term: 1 } }))
    node.receives("n2", Build.commitNotice({ term: 1, commit: 2 }))
    expect(node.state.commitIndex).toBe(1)
    node.receives(
      "n2",
      Build.appendEntries({ term: 1, prev: { index: 1, term: 1 }, entries: [1], commit: 1 })
    )
    expect(node.state.commitIndex).toBe(1)
  })

  const electionTimeoutMillis = 100
  const noticeMillis = 400

  /** A follower of term 1 that has just received, at `noticeMillis`, a notice from n2, which leads term 2. */
  const afterNoticeOfNewTerm = () =>
    follower({ term: 1, log: [1] })
      .waits(noticeMillis)
      .receives("n2", Build.commitNotice({ term: 2, commit: 1 }))

  it("raises the term, names the leader and postpones the election, like any message of a new leader", () => {
    const node = afterNoticeOfNewTerm()
    expect(node.state.currentTerm).toBe(2)
    // No append of term 2 has verified the entry.
    expect(node.state.commitIndex).toBe(0)
    expect(node.state.role).toMatchObject({
      _tag: "Follower",
      leader: "n2",
      leaderContactMillis: noticeMillis
    })
    expect(node.electionDeadlineMillis).toBe(noticeMillis + electionTimeoutMillis)
  })

  it("is ignored if its term is old", () => {
    const node = afterNoticeOfNewTerm()
    node.waits(100).receives("n3", Build.commitNotice({ term: 1, commit: 1 }))
    expect(node.state.role).toMatchObject({ leader: "n2", leaderContactMillis: noticeMillis })
    expect(node.electionDeadlineMillis).toBe(noticeMillis + electionTimeoutMillis)
    expect(node.sent).toEqual([])
  })
})

describe("figure 7: a new leader makes each follower's log equal to its own", () => {
  const leaderLog = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6]

  /**
   * Passes messages between the two nodes until the leader has nothing more to send. Returns how many it has
   * sent. Each node of the harness calls itself n1, so each knows the other as n2.
   */
  const replicateAll = (leading: Subject, following: Subject): number => {
    let sentCount = 0
    let messages = leading.takeAppendsTo("n2")
    while (messages.length > 0) {
      for (const message of messages) {
        sentCount++
        following.receives("n2", message)
        for (const [, reply] of following.sent) leading.receives("n2", reply)
      }
      messages = leading.takeAppendsTo("n2")
    }
    return sentCount
  }

  /**
   * How many appends a follower may reject: one for each term that conflicts, or one if its log is too short.
   */
  const maxRejections = (log: ReadonlyArray<number>): number => {
    const firstConflict = log.findIndex((term, at) => term !== leaderLog[at])
    if (firstConflict === -1) return 1
    return new Set(log.slice(firstConflict)).size
  }

  it.each([
    ["a", [1, 1, 1, 4, 4, 5, 5, 6, 6]],
    ["b", [1, 1, 1, 4]],
    ["c", [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6]],
    ["d", [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7]],
    ["e", [1, 1, 1, 4, 4, 4, 4]],
    ["f", [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3]]
  ])(
    "follower (%s) gets the leader's log, with at most one extra message for each conflicting term",
    (_, log) => {
      const leading = leader({ term: 8, log: leaderLog })
      const following = followerOf("n2", { term: 7, log })
      const sentCount = replicateAll(leading, following)
      // The last entry is the leader's no-op.
      expect(following.log).toEqual([...leaderLog, 8])
      expect(leading.progress("n2")).toMatchObject({ mode: "Replicate", matchIndex: leaderLog.length + 1 })
      // Three more messages are allowed: a probe that is accepted, the entries, and the new commit index.
      expect(sentCount).toBeLessThanOrEqual(maxRejections(log) + 3)
    }
  )
})
