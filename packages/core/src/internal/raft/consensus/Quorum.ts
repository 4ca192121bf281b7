/**
 * Majorities. A decision needs a majority of every voting set. There is one set, or two in a joint membership
 * (paper, sections 5.2 and 6).
 */
import * as LogIndex from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import { countsAsVoter, type NodeState, type Readings, type Voters } from "./NodeState.ts"
import type { Progress } from "./Progress.ts"
import * as RaftLog from "./RaftLog.ts"

/** The voters of one set that count (see `countsAsVoter`), and how many make a majority of the whole set. */
interface VotingSet {
  readonly voters: ReadonlyArray<NodeId>
  readonly majority: number
}

/** Cached by a node's `stores`, because a leader needs the sets for every reply from a peer. */
const cache = new WeakMap<NodeState["stores"], readonly [Membership.Membership, ReadonlyArray<VotingSet>]>()

const votingSetsOf = (state: Voters): ReadonlyArray<VotingSet> => {
  const known = cache.get(state.stores)
  if (known?.[0] === state.membership) return known[1]
  const sets = Membership.votingSets(state.membership).map((set) => ({
    voters: set.map(({ id }) => id).filter((id) => countsAsVoter(state, id)),
    majority: majority(set.length)
  }))
  cache.set(state.stores, [state.membership, sets])
  return sets
}

/** The size of a majority of `size` voters; 0 for an empty set. */
export const majority = (size: number): number => (size === 0 ? 0 : Math.floor(size / 2) + 1)

/**
 * The largest value that a majority of every set has reached. Applied to match indexes it is the last entry
 * on a quorum; to rounds, the last round that a quorum confirmed; to contact times, when a quorum was last in
 * contact.
 */
export const reachedByMajority = (state: Voters, valueOf: (voter: NodeId) => number): number => {
  let reached = Number.POSITIVE_INFINITY
  for (const set of votingSetsOf(state)) {
    if (set.majority === 0) continue
    reached = Math.min(reached, sortedDown(set.voters, valueOf)[set.majority - 1] ?? Number.NEGATIVE_INFINITY)
  }
  return reached
}

/**
 * Whether the voters for which `holds` is true are a majority of every set. A node with a voter's id and a
 * different store is skipped. Any code that needs a majority, inside or outside Raft, must call this instead
 * of counting ids.
 */
export const isQuorum = (state: Voters, holds: (voter: NodeId) => boolean): boolean =>
  reachedByMajority(state, (voter) => (holds(voter) ? 1 : 0)) === 1

/** Whether this node is the only voter, with the store that the membership names. */
export const isAlone = (state: NodeState): boolean => isQuorum(state, (voter) => voter === state.self)

/** Equal values are compared first, because `Infinity - Infinity` is `NaN`. */
const sortedDown = (set: ReadonlyArray<NodeId>, valueOf: (voter: NodeId) => number): ReadonlyArray<number> =>
  set.map(valueOf).sort((a, b) => (a === b ? 0 : b - a))

/**
 * Whether a majority of each set has granted its vote. There is no counterpart for a majority of refusals: a
 * candidate then waits for its election timeout, as it does when nobody answers. Use this only for elections:
 * a vote names its store, so `Election.countVote` has already checked the store.
 */
export const isWon = (membership: Membership.Membership, votes: ReadonlyMap<NodeId, boolean>): boolean =>
  Membership.votingSets(membership).every((set) => {
    const granted = set.filter(({ id }) => votes.get(id) === true).length
    return granted >= majority(set.length)
  })

/**
 * Commits the entries that are durable on a quorum, if the last of them is from the leader's own term. The
 * leader counts like any other voter, once its own write is durable. Entries of earlier terms are committed
 * only indirectly, by an entry after them (section 5.4.2, figure 8).
 */
export const advanceCommitIndex = (state: NodeState): NodeState => {
  const { role } = state
  if (role._tag !== "Leader") return state
  const held = reachedByMajority(state, (voter) =>
    voter === state.self ? state.durability.durableIndex : (role.progress.get(voter)?.matchIndex ?? 0)
  ) as LogIndex.LogIndex
  if (held <= state.commitIndex || RaftLog.termAt(state.log, held) !== state.currentTerm) return state
  return { ...state, commitIndex: held }
}

/**
 * Advances a follower's commit index, but only up to `verifiedIndex`: entries after it may differ from the
 * leader's.
 */
export const followLeaderCommit = (
  state: NodeState,
  leaderCommit: LogIndex.LogIndex,
  verifiedIndex: LogIndex.LogIndex
): NodeState => {
  const known = LogIndex.min(leaderCommit, verifiedIndex)
  // A faulty peer can make this node remove entries that it has verified.
  return known > state.commitIndex && known <= state.log.lastIndex ? { ...state, commitIndex: known } : state
}

/**
 * When a quorum was last in contact with this leader, which counts itself as always in contact. By default
 * only replies count.
 */
export const quorumContactMillis = (
  state: NodeState,
  context: Pick<Readings, "nowMillis">,
  contactOf = (progress: Progress) => progress.contactMillis
): number => {
  const { role } = state
  if (role._tag !== "Leader") return Number.NEGATIVE_INFINITY
  return reachedByMajority(state, (voter) => {
    if (voter === state.self) return context.nowMillis
    const progress = role.progress.get(voter)
    return progress === undefined ? Number.NEGATIVE_INFINITY : contactOf(progress)
  })
}
