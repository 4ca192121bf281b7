/**
 * Tests that committed entries stay committed after a restart (paper, section 5.4, Leader Completeness). Each
 * write of entries, the action `Persist`, also stores the commit index, and so does the event `LogQuiet`. So
 * a restarted node can apply entries without waiting for a leader.
 *
 * The tests run the consensus rules of one node, n1, and script its peers, its disk and its clock (see
 * `Harness`). A log is written as the list of its entries' terms. `at(2, 1)` is the entry with index 2 and
 * term 1. `crashesAndRestarts` loses all writes that have not finished.
 */
import { describe, expect, it } from "vitest"
import * as NodeState from "../../../src/internal/raft/consensus/NodeState.ts"
import * as Snapshotting from "../../../src/internal/raft/consensus/Snapshotting.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, index, leader, term } from "../../support/consensus/Harness.ts"
import { at } from "../../support/consensus/Snapshots.ts"

/** An append of the leader of term 3. `entries` are the terms of the entries after `prev`. */
const append = (options: { prev: Build.IndexAndTerm; entries: ReadonlyArray<number>; commit: number }) =>
  Build.appendEntries({ term: 3, ...options })

describe("a write of entries", () => {
  it("contains the commit index from before these entries arrived", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).receives(
      "n2",
      append({ prev: at(2, 1), entries: [3], commit: 2 })
    )
    expect(node.actionsOf("Persist")).toMatchObject([{ committed: 0 }])
    expect(node.state.commitIndex).toBe(2)
    node.receives("n2", append({ prev: at(3, 3), entries: [3], commit: 3 }))
    expect(node.actionsOf("Persist")).toMatchObject([{ committed: 2 }])
  })

  it("does not mark entries as committed that only the leader has", () => {
    const node = leader({ term: 3, log: [1, 1] }).proposes("a")
    expect(node.actionsOf("Persist")).toMatchObject([{ committed: 0 }])
  })

  it("that truncates the log also stores the commit index, which is below the truncation", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 2, 2] }).receives(
      "n2",
      append({ prev: at(2, 1), entries: [], commit: 2 })
    )
    node.receives("n2", append({ prev: at(2, 1), entries: [3], commit: 2 }))
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 3, committed: 2 }])
    expect(node.crashesAndRestarts().state.commitIndex).toBe(2)
  })
})

describe("a quiet log", () => {
  /**
   * A follower whose only write has two entries and the commit index 0. It then learns that one is committed.
   */
  const afterFirstCommit = () =>
    followerOf("n2", { term: 3 }).receives(
      "n2",
      append({ prev: Build.beforeFirstEntry, entries: [3, 3], commit: 1 })
    )

  it("gets one write with the commit index and no entries", () => {
    const node = afterFirstCommit().happens({ _tag: "LogQuiet" })
    expect(node.actionsOf("Persist")).toMatchObject([{ blocks: [], committed: 1 }])
    expect(node.happens({ _tag: "LogQuiet" }).actionsOf("Persist")).toEqual([])
    expect(node.crashesAndRestarts().state.commitIndex).toBe(1)
  })

  it("gets no write if the last entries were written with the commit index", () => {
    const node = afterFirstCommit().receives("n2", append({ prev: at(2, 3), entries: [3], commit: 1 }))
    expect(node.happens({ _tag: "LogQuiet" }).actionsOf("Persist")).toEqual([])
  })
})

describe("a restarted node", () => {
  it("has the commit index that its last write contains, not a later one", () => {
    const node = followerOf("n2", { term: 3 })
      .receives("n2", append({ prev: Build.beforeFirstEntry, entries: [3, 3], commit: 2 }))
      .receives("n2", append({ prev: at(2, 3), entries: [3], commit: 3 }))
    // The second write stored the commit index from before its append, which was 2.
    expect(node.state.commitIndex).toBe(3)
    expect(node.crashesAndRestarts().state.commitIndex).toBe(2)
  })

  it("does not have the commit index of a write that did not reach the disk", () => {
    const node = followerOf("n2", { term: 3 }).receives(
      "n2",
      append({ prev: Build.beforeFirstEntry, entries: [3, 3], commit: 2 })
    )
    node.withSlowDisk().receives("n2", append({ prev: at(2, 3), entries: [3], commit: 3 }))
    expect(node.crashesAndRestarts(0).state.commitIndex).toBe(0)
  })

  it("has the last index of its snapshot as the commit index if that is higher", () => {
    const node = follower({ term: 3, snapshot: at(4, 2), log: [3], committed: 2 })
    expect(node.state.commitIndex).toBe(4)
  })

  /**
   * The state of a node that starts with four uncommitted entries of term 1 on its disk, except for what
   * `stored` overrides. `reconcile` is the step of a start that makes the log agree with the snapshot.
   */
  const startWith = (stored: Partial<Parameters<typeof NodeState.initial>[0]>) => {
    const recovered = NodeState.initial({
      self: Build.id("n1"),
      storeId: Build.storeIdOf(Build.id("n1")),
      config: Build.config(),
      membership: Build.membership({ voters: 3 }),
      hardState: { currentTerm: term(3), votedFor: null },
      base: Build.logBase(Build.beforeFirstEntry),
      blocks: Build.blocks([1, 1, 1, 1]),
      committed: index(0),
      snapshot: undefined,
      firstRequestId: 0,
      readings: { nowMillis: 0, wallMillis: 0, jitter: 0 },
      ...stored
    })
    return Snapshotting.reconcile(recovered, () => {})
  }

  it("does not start from a snapshot that contradicts a committed entry", () => {
    // The snapshot ends with an entry 2 of term 2, but the log's entry 2 is of term 1.
    const snapshot = Build.snapshot(at(2, 2))
    expect(startWith({ snapshot, committed: index(1) }).commitIndex).toBe(2)
    expect(() => startWith({ snapshot, committed: index(3) })).toThrow("replace the committed entry")
  })

  it("uses the snapshot's membership, not that of a discarded entry, if it crashed while installing the snapshot (section 7)", () => {
    // The log conflicts with the snapshot at index 2, so it is discarded, including its configuration at 3.
    const membership = Build.membership({ voters: 5 })
    const state = startWith({
      blocks: [...Build.blocks([1, 1]), Build.configuration(at(3, 1), Build.membership({ voters: 2 }))],
      snapshot: { ...Build.snapshot(at(2, 2)), membership }
    })
    expect([state.log.lastIndex, state.membership]).toEqual([2, membership])
  })

  it("drops obsolete entries if it crashed between the snapshot and the compaction", () => {
    // Entries are obsolete if a peer may be unable to apply them, so that they must never be sent.
    const snapshot = { ...Build.snapshot(at(3, 1)), obsoleteIndex: index(2) }
    const { base, lastIndex } = startWith({ snapshot }).log
    expect([base.index, lastIndex]).toEqual([2, 4])
  })

  it("does not let a leader remove a committed entry (State Machine Safety)", () => {
    const node = follower({ term: 3, log: [1, 1, 2], committed: 2 })
    expect(node.receives("n2", append({ prev: at(1, 1), entries: [3], commit: 0 })).log).toEqual([1, 1, 2])
    // The uncommitted entry 3 may be replaced.
    expect(node.receives("n2", append({ prev: at(2, 1), entries: [3], commit: 0 })).log).toEqual([1, 1, 3])
  })

  it("does not become a candidate if its removal is committed (thesis, section 4.2.2)", () => {
    const withoutN1 = Build.joint({ voters: ["n2", "n3"], outgoing: [] })
    const removal = Build.configuration(at(1, 3), withoutN1)
    const roleAfterRestartAndTimeout = ({ commit }: { commit: number }) => {
      const node = followerOf("n2", { term: 3 })
      node.receives(
        "n2",
        Build.appendEntries({ term: 3, prev: Build.beforeFirstEntry, blocks: [removal], commit })
      )
      // The commit index reaches the disk with the next entry.
      node.receives("n2", append({ prev: at(1, 3), entries: [3], commit }))
      return node.crashesAndRestarts().timesOut().role
    }
    // While the removal is uncommitted, the others may be unable to elect a leader without this node's log.
    expect(roleAfterRestartAndTimeout({ commit: 0 })).toBe("PreCandidate")
    expect(roleAfterRestartAndTimeout({ commit: 1 })).toBe("Follower")
  })
})
