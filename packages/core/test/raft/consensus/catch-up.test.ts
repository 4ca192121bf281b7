/** The rules for a peer that needs entries that are no longer in the leader's memory. */
import { describe, expect, it } from "vitest"
import * as CatchUp from "../../../src/internal/raft/consensus/CatchUp.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as LogEntry from "../../../src/internal/raft/model/LogEntry.ts"
import type { ResolvedConfig } from "../../../src/internal/raft/model/ResolvedConfig.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, index, leader, type Subject, term } from "../../support/consensus/Harness.ts"
import { at, noWindow } from "../../support/consensus/Snapshots.ts"

const MiB = 2 ** 20

/** The leader of term 3, with a snapshot at 10 and its no-op at 11. n2 has the entries up to 2. */
const leading = (config: Partial<ResolvedConfig> = {}): Subject => {
  const node = leader({ term: 3, snapshot: at(10, 1), config })
  node.replicatesTo("n2")
  return node.receives("n2", Build.rejected({ term: 3, prev: 10, conflict: at(3, 0) }))
}

const reads = (node: Subject, first: number, last: number): Subject => {
  const blocks = Build.blocks(
    Array.from({ length: last + 1 - first }, () => 1),
    first
  )
  const page = RaftLog.fromBlocks(blocks, Build.logBase(at(first - 1, 1)))
  return node.happens({ _tag: "PageRead", term: term(3), peer: "n2", page })
}

const acknowledges = (node: Subject, match: number, peer = "n2") =>
  node.receives(peer, Build.accepted({ term: 3, match }))

/** The appends that are due for n2, as "3-6", or as "after 2" without entries. */
const appends = (node: Subject): ReadonlyArray<string> =>
  node.replicatesTo("n2").flatMap((message) => {
    if (message._tag !== "AppendEntries") return []
    const last = message.blocks.at(-1)
    return last ? `${message.prevLogIndex + 1}-${LogEntry.lastIndex(last)}` : `after ${message.prevLogIndex}`
  })

describe("a page", () => {
  it("is probed and then pipelined, and the log continues after the last one", () => {
    const node = leading()
    expect([node.needsSnapshot("n2"), reads(node, 3, 6).needsSnapshot("n2")]).toEqual([true, false])
    expect(appends(node)).toEqual(["3-6"])
    expect(acknowledges(node, 6).needsSnapshot("n2")).toBe(true)
    expect(appends(node.heartbeatDue())).toEqual(["after 6"])
    expect(appends(reads(node, 7, 10))).toEqual(["7-10", "11-11"])
    expect(acknowledges(node, 11).progress("n2").page).toBeUndefined()
  })

  it("is not used if the peer needs other entries", () => {
    const node = reads(leading(), 4, 6)
    expect([node.needsSnapshot("n2"), appends(node.heartbeatDue())]).toEqual([true, ["after 0"]])
  })

  it("is not used once its entries are obsolete", () => {
    const node = acknowledges(reads(leading(), 3, 6), 11, "n3")
    node.hasTaken(at(11, 3))
    const state = { ...node.state, snapshot: { ...node.state.snapshot!, obsoleteIndex: index(3) } }
    expect([node.needsSnapshot("n2"), CatchUp.needsPageOrSnapshot(state, "n2")]).toEqual([false, true])
  })

  it("that a restarted peer rejects shows that it has lost entries, also after a heartbeat without a page", () => {
    const node = acknowledges(reads(leading(), 3, 6), 6).happens({ _tag: "PeerLost", peer: "n2" })
    expect(appends(node.heartbeatDue())).toEqual(["after 0"])
    expect(appends(reads(acknowledges(node, 0), 7, 10))).toEqual(["7-10"])
    node.receives("n2", Build.rejected({ term: 3, prev: 6, conflict: at(3, 0) }))
    expect(node.progress("n2")).toMatchObject({ matchIndex: 0, nextIndex: 3 })
  })

  it("is dropped when the connection breaks", () => {
    expect(
      reads(leading(), 3, 6).happens({ _tag: "PeerLost", peer: "n2" }).progress("n2").page
    ).toBeUndefined()
  })
})

describe("the limit on bytes in flight", () => {
  it("counts the entries of earlier pages", () => {
    const node = reads(leading({ maxInflightBytes: 1 }), 3, 4)
    appends(node)
    expect(appends(reads(acknowledges(node, 4), 5, 6))).toEqual(["5-6"])
    expect(appends(reads(node, 7, 8))).toEqual([])
    expect(appends(acknowledges(node, 6))).toEqual(["7-8"])
  })

  it("counts entries that were compacted after they were sent", () => {
    const node = acknowledges(leader({ term: 3, config: { ...noWindow, maxInflightBytes: 1 } }), 1)
    expect(appends(node.proposes("a"))).toEqual(["2-2"])
    expect(appends(acknowledges(node, 2, "n3").hasTaken(at(2, 3)).proposes("b"))).toEqual([])
    expect(appends(acknowledges(node, 2))).toEqual(["3-3"])
  })
})

it("a follower's rejection does not ask for entries that it has committed", () => {
  const node = follower({ term: 3, log: [1, 1, 1, 1, 1], committed: 3 })
  node.receives("n2", Build.appendEntries({ term: 3, prev: at(5, 2) }))
  expect(node.sent).toMatchObject([["n2", { conflictTerm: 1, conflictIndex: 4 }]])
})

it("a snapshot is cheaper only than entries that exceed both a known state and 16 MiB", () => {
  const cases = [
    [16, 1],
    [17, 1],
    [100, 100],
    [101, 100]
  ] as const
  expect(cases.map(([missing, state]) => CatchUp.isSnapshotCheaper(missing * MiB, state * MiB))).toEqual([
    false,
    true,
    false,
    true
  ])
  expect(CatchUp.isSnapshotCheaper(1e12, undefined)).toBe(false)
})

describe("a node retains", () => {
  const retainedMiB = ({ nowMillis, state }: Subject, stateMiB = 50, trailingBytes = Infinity) =>
    CatchUp.bytesToRetain(state, { nowMillis, stateBytes: stateMiB * MiB, trailingBytes }) / MiB
  const following = (config = {}) => follower({ term: 3, snapshot: at(10, 1), config })

  it("twice its state, and a little for an empty one", () => {
    expect([retainedMiB(following()), retainedMiB(following(), 0)]).toEqual([100, 1])
  })

  it("no more than snapshotTrailingEntries", () => {
    expect(retainedMiB(following({ snapshotTrailingEntries: 0 }))).toBe(0)
    expect(retainedMiB(following({ snapshotTrailingEntries: 5 }), 50, 3 * MiB)).toBe(3)
  })

  it("everything while it leads a peer that is behind, until that has caught up or is gone", () => {
    const serving = (config = {}) => acknowledges(leading(config), 11, "n3")
    expect([serving(), serving(noWindow), serving().waits(6000)].map((node) => retainedMiB(node))).toEqual([
      Infinity,
      Infinity,
      Infinity
    ])
    expect([serving().waits(6001), acknowledges(serving(), 10)].map((node) => retainedMiB(node))).toEqual([
      100, 100
    ])
  })
})
