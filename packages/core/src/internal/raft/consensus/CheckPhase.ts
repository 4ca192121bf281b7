/**
 * When a node may take and send snapshots during its start check.
 *
 * If a handler was edited between two runs, replaying the log gives a different state than before. To detect
 * that, a starting node compares digests of its state, first with those that it has recorded itself, and then
 * with its peers' (see docs/decisions/start-check.md). Until both comparisons have passed, the state is
 * _unchecked_. A snapshot would make a wrong state permanent, and sending the snapshot would spread it.
 *
 * `machines/checks/StartCheck` runs the check and sets the phase.
 */
import type { NodeId } from "../model/NodeId.ts"
import { progressOf } from "./CatchUp.ts"
import type { NodeState } from "./NodeState.ts"
import { isResponding } from "./Progress.ts"
import * as Quorum from "./Quorum.ts"

/** How far the start check has got. A node may skip phases, but never returns to an earlier one. */
export type CheckPhase =
  /**
   * The node replays its log, and compares the result with its own record. It does not know yet whether an
   * earlier run has saved an unchecked snapshot.
   */
  | "Replaying"
  /** The node catches up, and compares its state with its peers'. It has taken no unchecked snapshot. */
  | "Comparing"
  /**
   * Like `Comparing`, but the node may have unchecked snapshots. In this run or an earlier one, its log has
   * grown too long to stay in memory until the result is known.
   */
  | "SavingEarly"
  | "Passed"

/** Before the check has passed, only a follower takes snapshots, and only to keep its log from growing. */
export const mayTakeSnapshot = (phase: CheckPhase, { role }: NodeState): boolean =>
  phase === "Passed" || (phase === "SavingEarly" && role._tag === "Follower")

/**
 * Whether a leader may send its snapshot to a peer. It holds back a snapshot that may be unchecked, because
 * the receiver would get the same state, and so would agree with the leader even if that state is wrong.
 *
 * But the check can't finish until an entry is committed, and the quorum for that may need the peers that
 * wait for the snapshot. `blockedMillis` is how long {@link canCommitWithout} has been false for those peers.
 * When it reaches a request timeout, the leader sends the snapshot anyway.
 */
export const maySendSnapshot = (phase: CheckPhase, { config }: NodeState, blockedMillis: number): boolean =>
  phase === "Passed" || phase === "Comparing" || blockedMillis >= config.requestTimeoutMillis

/** Whether a leader has a responding quorum without the peers that wait for a snapshot. */
export const canCommitWithout = (
  state: NodeState,
  isWaiting: (peer: NodeId) => boolean,
  nowMillis: number
): boolean =>
  Quorum.isQuorum(state, (voter) => {
    const progress = progressOf(state, voter)
    // The leader has no progress for itself, and always counts.
    if (progress === undefined) return voter === state.self
    return isResponding(progress, state.config, nowMillis) && !isWaiting(voter)
  })
