/**
 * Keeps a node whose directory may be an older copy from electing a leader that lacks committed entries.
 *
 * Raft's election restriction (paper, section 5.4.1) relies on each voter remembering its log. A voter that
 * was rolled back has forgotten entries that it acknowledged, and would vote for a candidate without them. If
 * the `StartGuard` knows of a committed entry that the node lacks, that becomes the node's _required entry_.
 * The node then votes, and campaigns, only for a log that can contain it. If the guard finds that another
 * cluster has replaced this one, no log is good enough.
 *
 * A node that was merely down gets a required entry too, which does no harm: one node of every majority has
 * each committed entry, and can win.
 */
import type * as LogIndex from "../model/LogIndex.ts"
import { Term } from "../model/Term.ts"
import type { Requirement } from "../ports/StartGuard.ts"
import type { Emit } from "./Action.ts"
import type { NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"
import * as StableStorage from "./StableStorage.ts"

/**
 * Whether a log that ends with this index and term can contain the required entry. The index alone would not
 * tell, because an old copy of a leader's directory may end with any number of entries that were never
 * committed.
 */
export const isReached = (
  required: Requirement | undefined,
  lastIndex: number,
  lastTerm: number
): boolean => {
  if (required === undefined) return true
  if (required._tag === "Replaced") return false
  return lastIndex >= required.index && (required.term === undefined || lastTerm >= required.term)
}

/** Whether this node has a required entry that its own log does not reach. */
export const isMissing = ({ log, requiredEntry }: NodeState): boolean =>
  !isReached(requiredEntry, log.lastIndex, log.lastTerm)

/**
 * Gives a starting node its required entry. The node also adopts that entry's term, if it has forgotten it.
 * Otherwise it would follow a deposed leader, and help it to commit other entries.
 */
export const atStart = (state: NodeState, requiredEntry: Requirement, emit: Emit): NodeState => {
  const guarded = { ...state, requiredEntry }
  const term = requiredEntry._tag === "Entry" ? requiredEntry.term : undefined
  if (term === undefined || term <= state.currentTerm) return guarded
  return StableStorage.setTermAndVote(guarded, Term.make(term), null, emit)
}

/**
 * Drops the required entry of a follower that has caught up: it has all entries up to the leader's commit
 * index, which the leader has advanced in its own term. The follower then has every committed entry, so if it
 * still lacks the required one, that came from a clone or a drill, and must not stop this cluster.
 *
 * Mere contact with a leader is not enough, because the leader may fail before it has sent the entries.
 */
export const onLeaderCommit = (
  state: NodeState,
  leaderCommit: LogIndex.LogIndex,
  verifiedIndex: LogIndex.LogIndex
): NodeState => {
  const hasCaughtUp =
    leaderCommit <= verifiedIndex && RaftLog.termAt(state.log, leaderCommit) === state.currentTerm
  return hasCaughtUp ? { ...state, requiredEntry: undefined } : state
}
