/**
 * The first election after a node starts.
 *
 * A node that receives no messages waits for an election timeout, because there may be a leader (paper,
 * section 5.2). But a leader sends a heartbeat as soon as it is connected to a node. So a node that has just
 * started and is connected to a majority waits only a fifth of a heartbeat interval, after it has read its
 * snapshot. Then it asks for pre-votes, which do not disturb a leader: peers that receive heartbeats refuse
 * them (thesis, sections 9.6 and 4.2.3). When all nodes start together, they elect a leader as soon as a
 * majority is connected. A single-voter cluster elects itself immediately.
 *
 * Members that have just created their cluster know more: all of them are running, and there has never been a
 * leader. So the first of them in `Succession` does not wait at all, and the cluster works while a
 * `TestClock` stands still. The others wait as they would after any start, in case the first one fails. The
 * election itself is an ordinary one.
 *
 * This applies only with `preVote` and `checkQuorum`. With leases, a node may have promised not to vote
 * before it restarted, so it waits for the normal timeout. It also applies only once: a node that has heard
 * from a leader, voted, or been a candidate since it started uses the normal timeouts.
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
 * A node that is the only voter of a committed configuration starts an election immediately. If the
 * configuration is not committed, there may be a leader that is adding or replacing this node (thesis,
 * section 4.2.2). If nothing is committed, the storage may have been lost, so members that were added later
 * are given time to make contact, unless the cluster is known to be new.
 */
export const atStart = (state: NodeState, context: Readings): NodeState =>
  Quorum.isAlone(state) &&
  (state.commitIndex > 0 || state.isClusterNew) &&
  state.commitIndex >= Configurations.latest(state.configurations).index &&
  !Lease.hasPromisedNotToVote(state, context)
    ? startsElectionBy(state, context.nowMillis)
    : state

/**
 * A connection was established; `peers` are all connected peers. Peers detect each other at the same moment,
 * so they start elections one after the other, as they do after losing a leader.
 */
export const onPeersFound = (
  state: NodeState,
  peers: ReadonlyArray<NodeId>,
  context: Readings
): NodeState => {
  const found = new Set([state.self, ...peers])
  const hasQuorum = Quorum.isQuorum(state, (voter) => found.has(voter))
  if (!isNew(state) || !mayStartEarly(state, context) || !hasQuorum) return state
  const delayMillis =
    state.isClusterNew && isFirstVoter(state)
      ? 0
      : ElectionTimeout.heartbeatDelay(state.config) + ElectionTimeout.delayAmong(state, found)
  return startsElectionBy(state, context.nowMillis + delayMillis)
}

/** Considers all voters, not just the connected ones, so that two nodes never both believe they are first. */
const isFirstVoter = (state: NodeState): boolean =>
  otherVoters(state).every((voter) => Succession.precedes(state.succession, state.self, voter))

/** Brings the election deadline forward to `millis`, unless it is already earlier. */
const startsElectionBy = (state: NodeState, millis: number): NodeState => {
  const { role } = state
  return role._tag === "Follower" && millis < role.electionDeadlineMillis
    ? { ...state, role: { ...role, electionDeadlineMillis: millis } }
    : state
}

/**
 * Whether this node has neither heard from a leader nor changed its term or vote since it started.
 */
const isNew = ({ durability, lastLeaderContactMillis }: NodeState): boolean =>
  lastLeaderContactMillis === Number.NEGATIVE_INFINITY && durability.hardStateSeq === 0

const mayStartEarly = (state: NodeState, context: Readings): boolean =>
  state.config.preVote &&
  state.config.checkQuorum &&
  !Lease.hasPromisedNotToVote(state, context) &&
  Election.mayCampaign(state)
