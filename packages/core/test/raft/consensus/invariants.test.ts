/**
 * Tests the invariants that a node checks after each event (`raft/consensus/Invariants`). Each check must
 * detect its violation. But no message of a peer may fail a check, because a failed check stops the node, so
 * one faulty member could stop all the others.
 *
 * The initial states come from the single node n1 of `Harness.ts`. A log is written as the list of its
 * entries' terms.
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

const logOf = (terms: ReadonlyArray<number>) => RaftLog.fromBlocks(Build.blocks(terms))

/**
 * The durability of `state` with another durable index. A case that removes entries lowers that index too, so
 * that it breaks only the invariant that it is about.
 */
const durabilityOf = (state: NodeState, { durableIndex }: { durableIndex: number }) => ({
  ...state.durability,
  durableIndex: index(durableIndex)
})

describe("the check of a step from one state to the next", () => {
  // Both nodes have four entries, all durable. The leader's fourth is its no-op of term 3.
  const following = follower({ term: 3, votedFor: "n2", log: [1, 1, 2, 2], committed: 2 }).state
  const leading = leader({ term: 3, log: [1, 1, 2] }).state
  const { configurations, membership } = following

  /** Each case goes from `before` to `before` with `change`, which must fail the check with `error`. */
  const violations: ReadonlyArray<{ error: string; before: NodeState; change: Partial<NodeState> }> = [
    { error: "The term fell from 3 to 2", before: following, change: { currentTerm: term(2) } },
    { error: "Term 3 has two votes: n2, n3", before: following, change: { votedFor: "n3" } },
    { error: "Term 3 has two votes: n2, null", before: following, change: { votedFor: null } },
    { error: "The commit index fell from 2 to 1", before: following, change: { commitIndex: index(1) } },
    {
      error: "The commit index 5 is after the last entry, 4",
      before: leading,
      change: { commitIndex: index(5) }
    },
    {
      error: "The durable index 5 is after the last entry, 4",
      before: following,
      change: { durability: durabilityOf(following, { durableIndex: 5 }) }
    },
    {
      error: "The leader committed entry 3 of an earlier term",
      before: leading,
      change: { commitIndex: index(3) }
    },
    { error: "Committed 3, but verified only 0", before: following, change: { commitIndex: index(3) } },
    {
      error: "Compacted to 2, but the snapshot ends at 0",
      before: following,
      change: { log: RaftLog.compactTo(following.log, index(2)) }
    },
    {
      error: "The committed entry 2 was removed",
      before: following,
      change: { log: logOf([1, 3]), durability: durabilityOf(following, { durableIndex: 1 }) }
    },
    {
      error: "The leader removed its entry 4",
      before: leading,
      change: {
        log: RaftLog.truncateFrom(leading.log, index(4)),
        durability: durabilityOf(leading, { durableIndex: 3 })
      }
    },
    {
      error: "Entry 4 was replaced, but still counts as durable",
      before: following,
      change: { log: logOf([1, 1, 3, 3]) }
    },
    {
      error: "The removed configuration at 4 is still in force",
      before: {
        ...following,
        configurations: { ...configurations, later: [{ index: index(4), membership }] }
      },
      change: { log: logOf([1, 1, 3]), durability: durabilityOf(following, { durableIndex: 2 }) }
    }
  ]

  for (const { error, before, change } of violations) {
    it(`detects the violation: ${error}`, () => {
      expect(() => Invariants.check(before, { ...before, ...change })).toThrow(error)
    })
  }

  // The check skips the search for removed entries if a log has only grown. Appending reuses the log's array
  // of blocks, so having the same array does not prove that.
  it("detects that a leader returns to an older, shorter log, although both share their array of blocks", () => {
    const node = leader({ term: 3, log: [1, 1, 2] })
    const older = node.state
    const newer = node.proposes("a").state
    expect(() => Invariants.check(newer, older)).toThrow("The leader removed its entry 5")
  })
})

/**
 * `FaultyPeer` makes random messages, most of which a node drops. The messages here are closer to the node's
 * state, so most of them are accepted and can change the log. The test calls the rules directly, without the
 * harness's disk, because that would refuse some of the writes that forged snapshots cause.
 */
describe("members that send plausible but contradictory messages", () => {
  const nonMember = "n9"

  /** A message whose terms and indexes are near those of `state`. */
  const drawMessage = (rng: Rng, state: NodeState): RaftMessage => {
    const { commitIndex, currentTerm, log } = state
    const isNewLeader = rng.happens(1 / 10)
    const leaderTerm = isNewLeader ? currentTerm + 1 : currentTerm
    /** An index from about `margin` before the commit index to about `margin` after the end of the log. */
    const drawIndex = () => {
      const margin = 2
      const choices = log.lastIndex - commitIndex + 1 + 2 * margin
      return Math.max(0, commitIndex - margin) + rng.below(choices)
    }
    const someIndex = drawIndex()
    // If the node has this entry, `prev` matches it, so that an append passes the consistency check.
    const prev = { index: someIndex, term: RaftLog.termAt(log, index(someIndex)) ?? 1 }
    const drawEntryTerm = () => 1 + rng.below(leaderTerm)
    const entries = Array.from({ length: rng.below(4) }, drawEntryTerm).sort((a, b) => a - b)
    return rng.oneOf([
      Build.appendEntries({ term: leaderTerm, prev, entries, commit: rng.happens(1 / 4) ? drawIndex() : 0 }),
      Build.appendEntries({ term: leaderTerm, prev, entries }),
      Build.commitNotice({ term: leaderTerm, commit: drawIndex() }),
      Build.preVoteReply({ term: currentTerm, requestedTerm: currentTerm + 1, granted: true }),
      { ...Build.voteReply({ term: currentTerm, granted: true }), voterStoreId: Build.storeIdOf("n2") },
      Build.accepted({ term: currentTerm, match: someIndex }),
      Build.rejected({
        term: currentTerm,
        prev: someIndex,
        conflict: { index: drawIndex(), term: rng.below(leaderTerm) }
      }),
      Build.installReply({ term: currentTerm, snapshotId: "n1-1", match: someIndex }),
      FaultyPeer.message((bound) => rng.below(bound), state)
    ])
  }

  /**
   * The next event: the end of the oldest write, which is removed from `pendingWrites`, or a message, or
   * anything else that can happen to a node. A choice that is listed twice is twice as likely.
   */
  const drawEvent = (rng: Rng, state: NodeState, pendingWrites: Array<Action>): Event => {
    const { commitIndex, currentTerm, log } = state
    const write = rng.happens(1 / 2) ? pendingWrites.shift() : undefined
    if (write?._tag === "Persist")
      return { _tag: "Persisted", writeSeq: write.writeSeq, lastIndex: write.lastIndex }
    if (rng.happens(3 / 4))
      return { _tag: "Received", from: rng.oneOf(["n2", "n2", "n3"]), message: drawMessage(rng, state) }
    // A peer's snapshot may end anywhere, but the node's own covers only committed entries.
    const forgedEnd = { index: rng.below(log.lastIndex + 3), term: 1 + rng.below(currentTerm) }
    const lastCommitted = { index: commitIndex, term: RaftLog.termAt(log, commitIndex)! }
    return rng.oneOf<Event>([
      { _tag: "ElectionDue" },
      { _tag: "ElectionDue" },
      { _tag: "HeartbeatDue" },
      { _tag: "PeerLost", peer: "n2" },
      { _tag: "Receiving", peer: rng.oneOf(["n2", "n3", nonMember]) },
      { _tag: "Proposed", entries: [Build.command("a")] },
      { _tag: "SnapshotReceived", from: "n2", snapshot: Build.snapshot(forgedEnd) },
      { _tag: "SnapshotTaken", snapshot: Build.snapshot(lastCommitted) }
    ])
  }

  /** A leader's next index for a peer is after the peer's match index, and at most one after its own log. */
  const expectConsistentProgress = ({ log, role }: NodeState): void => {
    if (role._tag !== "Leader") return
    for (const { matchIndex, nextIndex } of role.progress.values()) {
      expect(nextIndex).toBeGreaterThan(matchIndex)
      expect(nextIndex).toBeLessThanOrEqual(log.lastIndex + 1)
    }
  }

  const stepsPerSeed = 100
  /** Later than the harness's election of a leader, at 100 ms, so that the clock does not go back. */
  const firstStepMillis = 200
  const heartbeatMillis = 20

  it.each([
    ["follower", follower],
    ["leader", leader]
  ])("break no invariant of a node that starts as a %s", (_, makeNode) => {
    for (let seed = 1; seed <= scaled(500); seed++) {
      const rng = makeRng(seed)
      let { state } = makeNode({ term: 4, log: [1, 1, 2, 2, 3] })
      const pendingWrites: Array<Action> = []
      const emit = (action: Action) => {
        if (action._tag === "Persist") pendingWrites.push(action)
      }
      for (let step = 0; step < stepsPerSeed; step++) {
        const nowMillis = firstStepMillis + heartbeatMillis * step
        const context = { nowMillis, wallMillis: 0, jitter: 0, appliedIndex: state.commitIndex, emit }
        const event = drawEvent(rng, state, pendingWrites)
        // `Transition.apply` checks the invariants, and throws if one is broken.
        state = Transition.apply(state, event, context)
        state = Replication.sendAppends(state, emit)
        expectConsistentProgress(state)
      }
    }
  })
})
