/**
 * Counts majorities: for elections, for commits, and for anything else that a majority must have reached.
 *
 * A _quorum_ is a majority of every voting set. There is one set, or two in a joint membership (paper,
 * sections 5.2 and 6).
 *
 * A voter is a node id together with a store (its data directory). A node that comes back with a voter's id
 * and a different store lacks that voter's votes and entries, so it does not count (see `countsAsVoter`). The
 * size of a majority stays the same, as if the voter were down.
 */
import * as LogIndex from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import { countsAsVoter, type NodeState, type Readings, type Voters } from "./NodeState.ts"
import type { Progress } from "./Progress.ts"
import * as RaftLog from "./RaftLog.ts"

interface VotingSet {
  /** The voters of the set, without those that are running with a different store. */
  readonly voters: ReadonlyArray<NodeId>
  /** The size of a majority of the whole set, including the voters that are left out above. */
  readonly majority: number
}

/**
 * The voting sets that were last computed for a node's `stores`, and the membership that they came from. A
 * leader needs them for every reply from a peer. Both inputs are immutable, so comparing references is
 * enough.
 */
const cache = new WeakMap<
  NodeState["stores"],
  { readonly membership: Membership.Membership; readonly sets: ReadonlyArray<VotingSet> }
>()

const votingSetsOf = (state: Voters): ReadonlyArray<VotingSet> => {
  const cached = cache.get(state.stores)
  if (cached?.membership === state.membership) return cached.sets
  const sets = Membership.votingSets(state.membership).map((set) => ({
    voters: set.map(({ id }) => id).filter((id) => countsAsVoter(state, id)),
    majority: majority(set.length)
  }))
  cache.set(state.stores, { membership: state.membership, sets })
  return sets
}

/** The size of a majority of `size` voters; 0 for an empty set. */
export const majority = (size: number): number => (size === 0 ? 0 : Math.floor(size / 2) + 1)

/**
 * The largest value that a majority of every set has reached. For example, if three voters have the match
 * indexes 9, 7 and 4, it is 7: the last entry that a quorum has stored. For the times of the voters' last
 * replies, it is when a quorum was last in contact.
 *
 * The result is `-Infinity` if too few voters of a set count to form a majority, and `Infinity` if there are
 * no voters at all.
 */
export const reachedByMajority = (state: Voters, valueOf: (voter: NodeId) => number): number => {
  let reached = Number.POSITIVE_INFINITY
  for (const set of votingSetsOf(state)) {
    if (set.majority === 0) continue
    const values = valuesDescending(set.voters, valueOf)
    const reachedInSet = values[set.majority - 1] ?? Number.NEGATIVE_INFINITY
    reached = Math.min(reached, reachedInSet)
  }
  return reached
}

/**
 * Whether the voters for which `holds` is true are a majority of every set. Any code that needs a majority,
 * inside or outside Raft, must call this instead of counting ids, or it would count a node that has a voter's
 * id and a different store.
 */
export const isQuorum = (state: Voters, holds: (voter: NodeId) => boolean): boolean =>
  reachedByMajority(state, (voter) => (holds(voter) ? 1 : 0)) === 1

/** Whether this node is the only voter, with the store that the membership names. */
export const isAlone = (state: NodeState): boolean => isQuorum(state, (voter) => voter === state.self)

/**
 * The voters' values, largest first. Equal values are not subtracted, because `Infinity - Infinity` is `NaN`.
 */
const valuesDescending = (
  voters: ReadonlyArray<NodeId>,
  valueOf: (voter: NodeId) => number
): ReadonlyArray<number> => voters.map(valueOf).sort((a, b) => (a === b ? 0 : b - a))

/**
 * Whether a majority of each set has granted its vote. There is no counterpart for a majority of refusals: a
 * candidate then waits for its election timeout, as it does when nobody answers.
 *
 * This function does not check stores, so use it only for elections. `Election` has already checked the store
 * when it records a vote as granted.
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
  const quorumIndex = reachedByMajority(state, (voter) =>
    voter === state.self ? state.durability.durableIndex : (role.progress.get(voter)?.matchIndex ?? 0)
  ) as LogIndex.LogIndex
  if (quorumIndex <= state.commitIndex) return state
  if (RaftLog.termAt(state.log, quorumIndex) !== state.currentTerm) return state
  return { ...state, commitIndex: quorumIndex }
}

/**
 * Advances a follower's commit index to the leader's, but not beyond `verifiedIndex`, up to which the two
 * logs are known to match. The follower's entries after that index may differ from those that the leader has
 * committed.
 */
export const followLeaderCommit = (
  state: NodeState,
  leaderCommit: LogIndex.LogIndex,
  verifiedIndex: LogIndex.LogIndex
): NodeState => {
  const commitIndex = LogIndex.min(leaderCommit, verifiedIndex)
  if (commitIndex <= state.commitIndex) return state
  // A faulty peer can make this node truncate entries that it has verified, so they may be gone by now.
  if (commitIndex > state.log.lastIndex) return state
  return { ...state, commitIndex }
}

/**
 * When a quorum was last in contact with this leader, which counts itself as always in contact; `-Infinity`
 * if this node is not the leader.
 *
 * `contactOf` gives the time of a peer's last contact. By default only replies count. With
 * `Progress.heardMillis`, parts of a long message count too.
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
