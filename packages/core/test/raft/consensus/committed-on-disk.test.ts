/**
 * Committed entries stay committed after a restart (paper, section 5.4, Leader Completeness): each write
 * contains the commit index, so a restarted node need not wait for a leader.
 */
import { describe, expect, it } from "vitest"
import * as NodeState from "../../../src/internal/raft/consensus/NodeState.ts"
import * as Snapshotting from "../../../src/internal/raft/consensus/Snapshotting.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, followerOf, index, leader, term } from "../../support/consensus/Harness.ts"

const at = (index: number, term: number): Build.Place => ({ index, term })
const append = (prev: Build.Place, entries: ReadonlyArray<number>, commit: number) =>
  Build.appendEntries({ term: 3, prev, entries, commit })

describe("a write of entries", () => {
  it("contains the commit index from before these entries arrived", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1] }).receives("n2", append(at(2, 1), [3], 2))
    expect(node.actionsOf("Persist")).toMatchObject([{ committed: 0 }])
    expect(node.state.commitIndex).toBe(2)
    node.receives("n2", append(at(3, 3), [3], 3))
    expect(node.actionsOf("Persist")).toMatchObject([{ committed: 2 }])
  })

  it("does not mark entries as committed that only the leader has", () => {
    const node = leader({ term: 3, log: [1, 1] }).proposes("a")
    expect(node.actionsOf("Persist")).toMatchObject([{ committed: 0 }])
  })

  it("that truncates the log keeps the entries that it marks as committed", () => {
    const node = followerOf("n2", { term: 3, log: [1, 1, 2, 2] }).receives("n2", append(at(2, 1), [], 2))
    node.receives("n2", append(at(2, 1), [3], 2))
    expect(node.actionsOf("Persist")).toMatchObject([{ truncateFrom: 3, committed: 2 }])
    expect(node.crashesAndRestarts().state.commitIndex).toBe(2)
  })
})

describe("a restarted node", () => {
  it("has the commit index that its last write contains, not a later one", () => {
    const node = followerOf("n2", { term: 3 })
      .receives("n2", append(Build.start, [3, 3], 2))
      .receives("n2", append(at(2, 3), [3], 3))
    expect(node.state.commitIndex).toBe(3)
    expect(node.crashesAndRestarts().state.commitIndex).toBe(2)
  })

  it("does not have the commit index of a write that did not reach the disk", () => {
    const node = followerOf("n2", { term: 3 }).receives("n2", append(Build.start, [3, 3], 2))
    node.withSlowDisk().receives("n2", append(at(2, 3), [3], 3))
    expect(node.crashesAndRestarts(0).state.commitIndex).toBe(0)
  })

  it("has the last index of its snapshot as the commit index if that is higher", () => {
    const node = follower({ term: 3, snapshot: at(4, 2), log: [3], committed: 2 })
    expect(node.state.commitIndex).toBe(4)
  })

  const startWith = (stored: Partial<Parameters<typeof NodeState.initial>[0]>) => {
    const recovered = NodeState.initial({
      self: Build.id("n1"),
      storeId: Build.storeOf(Build.id("n1")),
      config: Build.config(),
      membership: Build.membership({ voters: 3 }),
      hardState: { currentTerm: term(3), votedFor: null },
      base: Build.logBase(Build.start),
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
    const snapshot = Build.snapshot(at(2, 2))
    expect(startWith({ snapshot, committed: index(1) }).commitIndex).toBe(2)
    expect(() => startWith({ snapshot, committed: index(3) })).toThrow("replace the committed entry")
  })

  it("forgets the voters of a discarded entry if it crashed while it installed a snapshot (section 7)", () => {
    const membership = Build.membership({ voters: 5 })
    const state = startWith({
      blocks: [...Build.blocks([1, 1]), Build.configuration(at(3, 1), Build.membership({ voters: 2 }))],
      snapshot: { ...Build.snapshot(at(2, 2)), membership }
    })
    expect([state.log.lastIndex, state.membership]).toEqual([2, membership])
  })

  it("drops obsolete entries if it crashed between the snapshot and the compaction", () => {
    const snapshot = { ...Build.snapshot(at(3, 1)), obsoleteIndex: index(2) }
    const { base, lastIndex } = startWith({ snapshot }).log
    expect([base.index, lastIndex]).toEqual([2, 4])
  })

  it("does not let a leader remove a committed entry (State Machine Safety)", () => {
    const node = follower({ term: 3, log: [1, 1, 2], committed: 2 })
    expect(node.receives("n2", append(at(1, 1), [3], 0)).log).toEqual([1, 1, 2])
    // Later entries may be removed.
    expect(node.receives("n2", append(at(2, 1), [3], 0)).log).toEqual([1, 1, 3])
  })

  it("does not become a candidate if its removal is committed (thesis, section 4.2.2)", () => {
    const others = Build.joint({ voters: ["n2", "n3"], outgoing: [] })
    const removed = (commit: number) => {
      const node = followerOf("n2", { term: 3 }).receives(
        "n2",
        Build.appendEntries({
          term: 3,
          prev: Build.start,
          blocks: [Build.configuration(at(1, 3), others)],
          commit
        })
      )
      return node
        .receives("n2", append(at(1, 3), [3], commit))
        .crashesAndRestarts()
        .timesOut().role
    }
    expect(removed(0)).toBe("PreCandidate")
    expect(removed(1)).toBe("Follower")
  })
})
