/**
 * Tests the rules for a peer that needs entries that are no longer in the leader's memory (see `CatchUp`).
 *
 * Nodes _retain_ compacted entries on their disks. The leader reads them for such a peer one _page_, a range
 * of consecutive entries, at a time. It sends a snapshot instead if that is cheaper, or if the entries are
 * _obsolete_, which means that the peer may be unable to apply them.
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`).
 */
import { describe, expect, it } from "vitest"
import * as CatchUp from "../../../src/internal/raft/consensus/CatchUp.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import type { ResolvedConfig } from "../../../src/internal/raft/model/ResolvedConfig.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, index, leader, type Subject, term } from "../../support/consensus/Harness.ts"
import { noTrailingEntries } from "../../support/consensus/Snapshots.ts"

const MiB = 2 ** 20

/** How a rejection says that the follower's log is too short: with the first missing index, and term 0. */
const logEndsAt = (lastIndex: number) => ({ index: lastIndex + 1, term: 0 })

/**
 * The leader of term 3, with a snapshot up to index 10 and its no-op at 11. n2 has rejected its first probe,
 * because n2's log ends at index 2. So n2 needs the compacted entries 3 to 10.
 */
const leaderWithLaggingPeer = (config: Partial<ResolvedConfig> = {}): Subject => {
  const node = leader({ term: 3, snapshot: { index: 10, term: 1 }, config })
  // Taking the probe marks it as sent.
  node.takeAppendsTo("n2")
  return node.receives("n2", Build.rejected({ term: 3, prev: 10, conflict: logEndsAt(2) }))
}

/** Hands the leader a page for n2, as if read from its disk: the entries `first` to `last`, all of term 1. */
const deliverPage = (node: Subject, { first, last }: { first: number; last: number }): Subject => {
  const terms = Array.from({ length: last + 1 - first }, () => 1)
  const blocks = Build.blocks(terms, first)
  const page = RaftLog.fromBlocks(blocks, Build.logBase({ index: first - 1, term: 1 }))
  return node.happens({ _tag: "PageRead", term: term(3), peer: "n2", page })
}

/** The peer `by` tells the leader that it has all entries up to the index `upTo`. */
const acknowledge = (node: Subject, { by, upTo }: { by: string; upTo: number }): Subject =>
  node.receives(by, Build.accepted({ term: 3, match: upTo }))

/** Sends the appends that are due for n2. Describes each as "3-6", or as "after 2" if it has no entries. */
const sendAppends = (node: Subject): ReadonlyArray<string> =>
  node.takeAppendsTo("n2").flatMap((message) => {
    if (message._tag !== "AppendEntries") return []
    const last = message.blocks.at(-1)
    return last ? `${message.prevLogIndex + 1}-${LogEntry.lastIndex(last)}` : `after ${message.prevLogIndex}`
  })

describe("a leader that serves a peer from pages", () => {
  it("sends one page after the other, and then continues with its log in memory", () => {
    const node = leaderWithLaggingPeer()
    expect(node.needsPageOrSnapshot("n2")).toBe(true)

    // The first page is sent as a probe.
    deliverPage(node, { first: 3, last: 6 })
    expect(node.needsPageOrSnapshot("n2")).toBe(false)
    expect(sendAppends(node)).toEqual(["3-6"])

    // Until the next page is read, heartbeats continue from the end of the first.
    acknowledge(node, { by: "n2", upTo: 6 })
    expect(node.needsPageOrSnapshot("n2")).toBe(true)
    expect(sendAppends(node.firesHeartbeatTimer())).toEqual(["after 6"])

    // The last page and the no-op are sent without waiting for a reply in between. Then the page is released.
    deliverPage(node, { first: 7, last: 10 })
    expect(sendAppends(node)).toEqual(["7-10", "11-11"])
    acknowledge(node, { by: "n2", upTo: 11 })
    expect(node.progress("n2").page).toBeUndefined()
  })

  it("does not use a page that begins after the peer's next entry", () => {
    const node = deliverPage(leaderWithLaggingPeer(), { first: 4, last: 6 })
    expect(node.needsPageOrSnapshot("n2")).toBe(true)
    // Without a usable page, the leader doesn't know the term of the peer's last entry, so it names index 0.
    expect(sendAppends(node.firesHeartbeatTimer())).toEqual(["after 0"])
  })

  it("does not use a page once the peer's next entry is obsolete", () => {
    const node = deliverPage(leaderWithLaggingPeer(), { first: 3, last: 6 })
    // With n3's help the no-op is committed, and the leader takes a new snapshot. That alone changes nothing.
    acknowledge(node, { by: "n3", upTo: 11 })
    node.takesSnapshot({ index: 11, term: 3 })
    expect(node.needsPageOrSnapshot("n2")).toBe(false)

    const withObsolete = { ...node.state, snapshot: { ...node.state.snapshot!, obsoleteIndex: index(3) } }
    expect(CatchUp.needsPageOrSnapshot(withObsolete, "n2")).toBe(true)
  })

  it("notices that a reconnected peer has lost entries, even if the peer has first accepted a heartbeat", () => {
    const node = deliverPage(leaderWithLaggingPeer(), { first: 3, last: 6 })
    acknowledge(node, { by: "n2", upTo: 6 })
    node.happens({ _tag: "PeerLost", peer: "n2" })

    // The page is gone, so the heartbeat names index 0. Every log matches that, so the reply proves nothing.
    expect(sendAppends(node.firesHeartbeatTimer())).toEqual(["after 0"])
    acknowledge(node, { by: "n2", upTo: 0 })

    // n2 rejects the next page, because its log ends at index 2 again. The leader goes back to there.
    deliverPage(node, { first: 7, last: 10 })
    expect(sendAppends(node)).toEqual(["7-10"])
    node.receives("n2", Build.rejected({ term: 3, prev: 6, conflict: logEndsAt(2) }))
    expect(node.progress("n2")).toMatchObject({ matchIndex: 0, nextIndex: 3 })
  })

  it("drops the page when the connection breaks", () => {
    const node = deliverPage(leaderWithLaggingPeer(), { first: 3, last: 6 })
    node.happens({ _tag: "PeerLost", peer: "n2" })
    expect(node.progress("n2").page).toBeUndefined()
  })
})

// With a limit of one byte, the leader sends no further entries while any are unacknowledged.
describe("the limit on bytes in flight", () => {
  it("counts the entries of earlier pages", () => {
    // A first page ends the probing.
    const node = deliverPage(leaderWithLaggingPeer({ maxInflightBytes: 1 }), { first: 3, last: 4 })
    expect(sendAppends(node)).toEqual(["3-4"])
    acknowledge(node, { by: "n2", upTo: 4 })

    deliverPage(node, { first: 5, last: 6 })
    expect(sendAppends(node)).toEqual(["5-6"])
    deliverPage(node, { first: 7, last: 8 })
    expect(sendAppends(node)).toEqual([])
    acknowledge(node, { by: "n2", upTo: 6 })
    expect(sendAppends(node)).toEqual(["7-8"])
  })

  it("counts entries that were compacted after they were sent", () => {
    // With `noTrailingEntries`, a snapshot removes all the entries that it covers from memory.
    const node = leader({ term: 3, config: { ...noTrailingEntries, maxInflightBytes: 1 } })
    acknowledge(node, { by: "n2", upTo: 1 })
    expect(sendAppends(node.proposes("a"))).toEqual(["2-2"])

    // Entry 2 is committed with n3's help, and is compacted while it is still in flight to n2.
    acknowledge(node, { by: "n3", upTo: 2 })
    node.takesSnapshot({ index: 2, term: 3 })
    expect(sendAppends(node.proposes("b"))).toEqual([])
    acknowledge(node, { by: "n2", upTo: 2 })
    expect(sendAppends(node)).toEqual(["3-3"])
  })
})

describe("a follower that rejects an append", () => {
  it("does not ask for entries that it has committed, which the leader may have compacted", () => {
    const node = follower({ term: 3, log: [1, 1, 1, 1, 1], committed: 3 })
    node.receives("n2", Build.appendEntries({ term: 3, prev: { index: 5, term: 2 } }))
    // The conflicting term begins at index 1, but the first uncommitted entry is 4.
    expect(node.sent).toMatchObject([["n2", { conflictTerm: 1, conflictIndex: 4 }]])
  })
})

describe("a snapshot is cheaper than the missing entries", () => {
  const isCheaper = ({ missingMiB, stateMiB }: { missingMiB: number; stateMiB: number }) =>
    CatchUp.isSnapshotCheaper(missingMiB * MiB, stateMiB * MiB)

  it("only if they exceed 16 MiB", () => {
    expect(isCheaper({ missingMiB: 16, stateMiB: 1 })).toBe(false)
    expect(isCheaper({ missingMiB: 17, stateMiB: 1 })).toBe(true)
  })

  it("only if they exceed the size of the state", () => {
    expect(isCheaper({ missingMiB: 100, stateMiB: 100 })).toBe(false)
    expect(isCheaper({ missingMiB: 101, stateMiB: 100 })).toBe(true)
  })

  it("only if the size of the state is known", () => {
    const terabyte = 1e12
    const unknownStateBytes = undefined
    expect(CatchUp.isSnapshotCheaper(terabyte, unknownStateBytes)).toBe(false)
  })
})

describe("of its compacted entries, a node retains", () => {
  const usualStateMiB = 50

  /**
   * `trailingMiB` is the size of the stored entries that `snapshotTrailingEntries` allows the node to keep.
   */
  const retainedMiB = (
    { nowMillis, state }: Subject,
    { stateMiB = usualStateMiB, trailingMiB = Infinity } = {}
  ) =>
    CatchUp.bytesToRetain(state, {
      nowMillis,
      stateBytes: stateMiB * MiB,
      trailingBytes: trailingMiB * MiB
    }) / MiB

  const compactedFollower = (config = {}) => follower({ term: 3, snapshot: { index: 10, term: 1 }, config })

  it("twice the size of its state, or 1 MiB if the state is empty", () => {
    expect(retainedMiB(compactedFollower())).toBe(2 * usualStateMiB)
    expect(retainedMiB(compactedFollower(), { stateMiB: 0 })).toBe(1)
  })

  it("no more than snapshotTrailingEntries", () => {
    expect(retainedMiB(compactedFollower({ snapshotTrailingEntries: 0 }))).toBe(0)
    expect(retainedMiB(compactedFollower({ snapshotTrailingEntries: 5 }), { trailingMiB: 3 })).toBe(3)
  })

  /** A leader of which only n2 is behind. */
  const serving = (config = {}) => acknowledge(leaderWithLaggingPeer(config), { by: "n3", upTo: 11 })

  it("everything while it leads a peer that is behind, whatever snapshotTrailingEntries says", () => {
    expect(retainedMiB(serving())).toBe(Infinity)
    expect(retainedMiB(serving(noTrailingEntries))).toBe(Infinity)
  })

  it("the usual amount again once that peer has been silent for more than 60 election timeouts", () => {
    const electionTimeoutMillis = 100
    const maxSilenceMillis = 60 * electionTimeoutMillis
    expect(retainedMiB(serving().waits(maxSilenceMillis))).toBe(Infinity)
    expect(retainedMiB(serving().waits(maxSilenceMillis + 1))).toBe(2 * usualStateMiB)
  })

  it("the usual amount again once that peer has all the compacted entries", () => {
    expect(retainedMiB(acknowledge(serving(), { by: "n2", upTo: 10 }))).toBe(2 * usualStateMiB)
  })
})
