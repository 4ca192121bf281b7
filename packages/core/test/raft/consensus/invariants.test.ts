/**
 * The assertions after each event: every one of them detects its fault, and no message of a peer fails one.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import * as FaultyPeer from "@effect-raft/testing/internal/simulation/FaultyPeer"
import { describe, expect, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { Action } from "../../../src/internal/raft/consensus/Action.ts"
import type { Event } from "../../../src/internal/raft/consensus/Event.ts"
import * as Invariants from "../../../src/internal/raft/consensus/Invariants.ts"
import type { NodeState } from "../../../src/internal/raft/consensus/NodeState.ts"
import * as RaftLog from "../../../src/internal/raft/consensus/RaftLog.ts"
import * as Replication from "../../../src/internal/raft/consensus/Replication.ts"
import * as Transition from "../../../src/internal/raft/consensus/Transition.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower, index, leader, term } from "../../support/consensus/Harness.ts"

const logOf = (...terms: ReadonlyArray<number>) => RaftLog.fromBlocks(Build.blocks(terms))

const durableTo = ({ durability }: NodeState, at: number) => ({
  durability: { ...durability, durableIndex: index(at) }
})

describe("a step is refused", () => {
  const following = follower({ term: 3, votedFor: "n2", log: [1, 1, 2, 2], committed: 2 }).state
  const leading = leader({ term: 3, log: [1, 1, 2] }).state
  const { configurations, membership } = following

  it.each<[string, NodeState, Partial<NodeState>]>([
    ["The term fell from 3 to 2", following, { currentTerm: term(2) }],
    ["Term 3 has two votes: n2, n3", following, { votedFor: "n3" }],
    ["Term 3 has two votes: n2, null", following, { votedFor: null }],
    ["The commit index fell from 2 to 1", following, { commitIndex: index(1) }],
    ["The commit index 5 is after the last entry, 4", leading, { commitIndex: index(5) }],
    ["The durable index 5 is after the last entry, 4", following, durableTo(following, 5)],
    ["The leader committed entry 3 of an earlier term", leading, { commitIndex: index(3) }],
    ["Committed 3, but verified only 0", following, { commitIndex: index(3) }],
    [
      "Compacted to 2, but the snapshot ends at 0",
      following,
      { log: RaftLog.compactTo(following.log, index(2)) }
    ],
    ["The committed entry 2 was removed", following, { log: logOf(1, 3), ...durableTo(following, 1) }],
    [
      "The leader removed its entry 4",
      leading,
      { log: RaftLog.truncateFrom(leading.log, index(4)), ...durableTo(leading, 3) }
    ],
    ["Entry 4 was replaced, but still counts as durable", following, { log: logOf(1, 1, 3, 3) }],
    [
      "The removed configuration at 4 is still in force",
      { ...following, configurations: { ...configurations, later: [{ index: index(4), membership }] } },
      { log: logOf(1, 1, 3), ...durableTo(following, 2) }
    ]
  ])("with: %s", (detail, before, change) => {
    expect(() => Invariants.check(before, { ...before, ...change })).toThrow(detail)
  })

  it("if a leader goes back to an older view of its log, which shares the blocks", () => {
    const node = leader({ term: 3, log: [1, 1, 2] })
    const older = node.state
    expect(() => Invariants.check(node.proposes("a").state, older)).toThrow("The leader removed its entry 5")
  })
})

/**
 * Unlike those of `FaultyPeer`, most of these messages pass the checks and change the log. The node has no
 * disk here, because a disk would refuse some of the writes that forged snapshots cause.
 */
describe("members that send plausible but contradictory messages", () => {
  const drawMessage = (rng: Rng, state: NodeState): RaftMessage => {
    const { commitIndex, currentTerm, log } = state
    const inTerm = currentTerm + (rng.happens(1 / 10) ? 1 : 0)
    const drawIndex = () => Math.max(0, commitIndex - 2) + rng.below(log.lastIndex - commitIndex + 5)
    const at = drawIndex()
    const prev = { index: at, term: RaftLog.termAt(log, index(at)) ?? 1 }
    const entries = Array.from({ length: rng.below(4) }, () => 1 + rng.below(inTerm)).sort((a, b) => a - b)
    return rng.oneOf([
      Build.appendEntries({ term: inTerm, prev, entries, commit: rng.happens(1 / 4) ? drawIndex() : 0 }),
      Build.appendEntries({ term: inTerm, prev, entries }),
      Build.commitNotice({ term: inTerm, commit: drawIndex() }),
      Build.preVoteReply({ term: currentTerm, requestedTerm: currentTerm + 1, granted: true }),
      { ...Build.voteReply({ term: currentTerm, granted: true }), voterStoreId: Build.storeOf("n2") },
      Build.accepted({ term: currentTerm, match: at }),
      Build.rejected({
        term: currentTerm,
        prev: at,
        conflict: { index: drawIndex(), term: rng.below(inTerm) }
      }),
      Build.installReply({ term: currentTerm, snapshotId: "n1-1", match: at }),
      FaultyPeer.message((bound) => rng.below(bound), state)
    ])
  }

  const drawEvent = (rng: Rng, state: NodeState, unwritten: Array<Action>): Event => {
    const { commitIndex, currentTerm, log } = state
    const write = rng.happens(1 / 2) ? unwritten.shift() : undefined
    if (write?._tag === "Persist")
      return { _tag: "Persisted", writeSeq: write.writeSeq, lastIndex: write.lastIndex }
    if (rng.happens(3 / 4))
      return { _tag: "Received", from: rng.oneOf(["n2", "n2", "n3"]), message: drawMessage(rng, state) }
    const forged = { index: rng.below(log.lastIndex + 3), term: 1 + rng.below(currentTerm) }
    const own = { index: commitIndex, term: RaftLog.termAt(log, commitIndex)! }
    return rng.oneOf<Event>([
      { _tag: "ElectionDue" },
      { _tag: "ElectionDue" },
      { _tag: "HeartbeatDue" },
      { _tag: "PeerLost", peer: "n2" },
      { _tag: "Receiving", peer: rng.oneOf(["n2", "n3", "n9"]) },
      { _tag: "Proposed", entries: [Build.command("a")] },
      { _tag: "SnapshotReceived", from: "n2", snapshot: Build.snapshot(forged) },
      { _tag: "SnapshotTaken", snapshot: Build.snapshot(own) }
    ])
  }

  it.each([
    ["follower", follower],
    ["leader", leader]
  ])("fail no assertion of a %s", (_, make) => {
    for (let seed = 1; seed <= scaled(500); seed++) {
      const rng = makeRng(seed)
      let { state } = make({ term: 4, log: [1, 1, 2, 2, 3] })
      const unwritten: Array<Action> = []
      const emit = (action: Action) => {
        if (action._tag === "Persist") unwritten.push(action)
      }
      for (let step = 0; step < 100; step++) {
        const nowMillis = 200 + 20 * step
        const context = { nowMillis, wallMillis: 0, jitter: 0, appliedIndex: state.commitIndex, emit }
        const event = drawEvent(rng, state, unwritten)
        state = Replication.sendAppends(Transition.apply(state, event, context), emit)
        const peers = state.role._tag === "Leader" ? state.role.progress.values() : []
        for (const { matchIndex, nextIndex } of peers)
          expect(matchIndex < nextIndex && nextIndex <= state.log.lastIndex + 1).toBe(true)
      }
    }
  })
})
