/**
 * What a node may do with snapshots while its application checks the state with which it has started (see
 * docs/decisions/start-check.md).
 */
import type { NodeId } from "../model/NodeId.ts"
import { progressOf } from "./CatchUp.ts"
import type { NodeState } from "./NodeState.ts"
import { isResponding } from "./Progress.ts"
import * as Quorum from "./Quorum.ts"

/** A node may skip phases, but never returns to an earlier one. */
export type CheckPhase =
  /** It compares the replay of its log with its own record. Nothing is known about its snapshot yet. */
  | "Replaying"
  /** It catches up, and compares its state with its peers. It has taken no unchecked snapshot. */
  | "Comparing"
  /**
   * Like `Comparing`, but its log has grown too long to wait for the result, in this run or an earlier one.
   */
  | "SavingEarly"
  | "Passed"

export const mayTakeSnapshot = (phase: CheckPhase, { role }: NodeState): boolean =>
  phase === "Passed" || (phase === "SavingEarly" && role._tag === "Follower")

/**
 * A leader holds back a snapshot that may be unchecked, because the receiver would side with it even if its
 * state is wrong. But the check needs a committed entry, so the leader gives in when {@link canCommitWithout}
 * those receivers has been false for a request timeout.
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
    if (progress === undefined) return voter === state.self
    return isResponding(progress, state.config, nowMillis) && !isWaiting(voter)
  })
