/**
 * Brings forward the first election after a node starts, so that a cluster doesn't wait a whole election
 * timeout for its first leader. The functions here only move the election deadline. The election itself is an
 * ordinary one.
 *
 * In the paper, a starting node waits for an election timeout, because there may be a leader (section 5.2).
 * Without any wait, two of three nodes that restart together could replace a working leader before they have
 * heard from it. We shorten the wait in three cases:
 *
 * - The only voter of a cluster normally campaigns immediately (see {@link atStart}).
 * - A node that has loaded its snapshot and is connected to a majority waits only a fifth of a heartbeat
 *   interval, and another fifth for each connected voter before it in `Succession`. That is enough because a
 *   leader sends a heartbeat as soon as it is connected to a node. If there is a leader anyway, the pre-vote
 *   does not disturb it, because peers that receive heartbeats refuse it (thesis, sections 9.6 and 4.2.3). So
 *   nodes that start together elect a leader as soon as a majority is connected.
 * - Members that have just created their cluster know that all of them are running, and that there has never
 *   been a leader. So the first of them in `Succession` does not wait at all, which lets a cluster work while
 *   a `TestClock` stands still. The others wait as they would after any start, in case the first one fails.
 *
 * The last two cases need `preVote` and `checkQuorum`, and end once the node has heard from a leader, voted
 * or changed its term. With leases, a restarted node always waits for the normal timeout, because it may have
 * promised not to vote before it went down (see `Lease`).
 */
import type { NodeId } from "../model/NodeId.ts"
import * as Configurations from "./Configurations.ts"
import * as Election from "./Election.ts"
import * as ElectionTimeout from "./ElectionTimeout.ts"
import { type NodeState, otherVoters, type Readings } from "./NodeState.ts"
import * as Quorum from "./Quorum.ts"
import * as Lease from "./Lease.ts"
import * as Succession from "./Succession.ts"

/**
 * Makes a starting node campaign immediately if it is the only voter, and no other node can be the leader.
 */
export const atStart = (state: NodeState, context: Readings): NodeState => {
  if (!Quorum.isAlone(state)) return state
  // If nothing is committed, the node may have lost its storage, in a cluster that has grown since it was
  // created. The members that were added then need time to make contact.
  const mayHaveLostStorage = state.commitIndex === 0 && !state.isClusterNew
  if (mayHaveLostStorage) return state
  // While the configuration is not committed, there may be a leader that is adding or replacing this node
  // (thesis, section 4.2.2).
  if (state.commitIndex < Configurations.latest(state.configurations).index) return state
  if (Lease.hasPromisedNotToVote(state, context)) return state
  return bringDeadlineForward(state, context.nowMillis)
}

/**
 * Brings the first election forward if this node and `peers`, which are all its connected peers, form a
 * quorum. Two peers notice their connection at the same moment, so the voters campaign one after the other,
 * as they do after losing a leader.
 */
export const onPeersFound = (
  state: NodeState,
  peers: ReadonlyArray<NodeId>,
  context: Readings
): NodeState => {
  const reachable = new Set([state.self, ...peers])
  const hasQuorum = Quorum.isQuorum(state, (voter) => reachable.has(voter))
  if (!isBeforeFirstElection(state) || !mayStartEarly(state, context) || !hasQuorum) return state
  const delayMillis =
    state.isClusterNew && isFirstVoter(state)
      ? 0
      : ElectionTimeout.heartbeatDelay(state.config) + ElectionTimeout.delayAmong(state, reachable)
  return bringDeadlineForward(state, context.nowMillis + delayMillis)
}

/**
 * Whether this node comes first in `Succession`. It compares itself with all voters, not just the connected
 * ones, so that two nodes never both believe that they are first.
 */
const isFirstVoter = (state: NodeState): boolean =>
  otherVoters(state).every((voter) => Succession.precedes(state.succession, state.self, voter))

/** Moves a follower's election deadline to `millis`, unless it is already earlier. */
const bringDeadlineForward = (state: NodeState, millis: number): NodeState => {
  const { role } = state
  return role._tag === "Follower" && millis < role.electionDeadlineMillis
    ? { ...state, role: { ...role, electionDeadlineMillis: millis } }
    : state
}

/**
 * Whether this node has neither heard from a leader nor changed its term or vote since it started.
 * `hardStateSeq` is 0 until the first write of a term or vote in this run.
 */
const isBeforeFirstElection = ({ durability, lastLeaderContactMillis }: NodeState): boolean =>
  lastLeaderContactMillis === Number.NEGATIVE_INFINITY && durability.hardStateSeq === 0

const mayStartEarly = (state: NodeState, context: Readings): boolean =>
  state.config.preVote &&
  state.config.checkQuorum &&
  !Lease.hasPromisedNotToVote(state, context) &&
  Election.mayCampaign(state)
