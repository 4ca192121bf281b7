/**
 * The five safety properties in figure 3 of the Raft paper, as invariants that `Invariants.ts` checks in
 * every test cluster. Each function creates the check for one cluster, which throws a `Violation` when its
 * property fails.
 *
 * Most of them look at turns (batches of events), each of which takes a node from the state `before` to the
 * state `after`. A log's _base_ is the last entry that compaction has removed, and a _block_ is a run of
 * consecutive entries that are encoded together.
 */
import { LogEntry, LogIndex, type NodeState, RaftLog } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import type { EntryId, Term } from "@effect-raft/core/LogEntry"
import { type Invariant, sameEntry, Violation } from "./Invariant.ts"

/**
 * Election Safety: "at most one leader can be elected in a given term" (paper, figure 3 and section 5.2).
 *
 * Leaders are told apart by their store ids. A node that comes back with an empty disk has the same node id,
 * but has forgotten its log, so it counts as a second leader.
 */
export const electionSafety = (): Invariant => {
  const property = "Election Safety"
  const leaders = new Map<
    Term,
    { readonly nodeId: NodeId; readonly storeId: NodeState.NodeState["storeId"] }
  >()
  return {
    property,
    onTurn: (nodeId, { after }) => {
      if (after.role._tag !== "Leader") return
      const known = leaders.get(after.currentTerm)
      if (known === undefined) leaders.set(after.currentTerm, { nodeId, storeId: after.storeId })
      else if (known.storeId !== after.storeId) {
        throw new Violation(
          property,
          nodeId,
          `term ${after.currentTerm} already has a leader, ${known.nodeId}`
        )
      }
    }
  }
}

/**
 * Leader Append-Only: "a leader never overwrites or deletes entries in its log; it only appends new entries"
 * (paper, figure 3). Because of Log Matching, it is enough to check that the entry that was last before the
 * turn is still there.
 */
export const leaderAppendOnly = (): Invariant => {
  const property = "Leader Append-Only"
  return {
    property,
    onTurn: (nodeId, { before, after }) => {
      if (!staysLeader(before, after) || before.log === after.log) return
      if (RaftLog.termAt(after.log, before.log.lastIndex) !== before.log.lastTerm) {
        throw new Violation(property, nodeId, `its entry at ${before.log.lastIndex} is gone`)
      }
    }
  }
}

/** Whether the node is the leader of the same term before and after a turn. */
const staysLeader = (before: NodeState.NodeState, after: NodeState.NodeState): boolean =>
  before.role._tag === "Leader" && after.role._tag === "Leader" && before.currentTerm === after.currentTerm

/**
 * Leader Completeness: "if a log entry is committed in a given term, then that entry will be present in the
 * logs of the leaders for all higher-numbered terms" (paper, figure 3 and section 5.4). Because of Log
 * Matching it is enough to check the last entry committed in each earlier term.
 */
export const leaderCompleteness = (): Invariant => {
  const property = "Leader Completeness"
  /**
   * For each term, the last entry that its leader knew to be committed. That entry may be from an earlier
   * term.
   */
  const lastCommitted = new Map<Term, EntryId>()

  const recordCommit = (leader: NodeState.NodeState): void => {
    const recordedIndex = lastCommitted.get(leader.currentTerm)?.index ?? LogIndex.zero
    if (leader.commitIndex <= recordedIndex) return
    const term = RaftLog.termAt(leader.log, leader.commitIndex)!
    lastCommitted.set(leader.currentTerm, { index: leader.commitIndex, term })
  }

  const checkNewLeader = (nodeId: NodeId, leader: NodeState.NodeState): void => {
    for (const [commitTerm, entry] of lastCommitted) {
      if (commitTerm >= leader.currentTerm) continue
      // Entries before the base are in the leader's snapshot, so their terms can no longer be compared.
      if (entry.index < leader.log.base.index) continue
      if (RaftLog.termAt(leader.log, entry.index) !== entry.term) {
        throw new Violation(
          property,
          nodeId,
          `it is leader of term ${leader.currentTerm} without the entry at ${entry.index} that was committed in term ${commitTerm}`
        )
      }
    }
  }

  return {
    property,
    onTurn: (nodeId, { before, after }) => {
      if (after.role._tag !== "Leader") return
      recordCommit(after)
      // A leader is checked once, when it takes office. Leader Append-Only ensures that it keeps its entries.
      if (!staysLeader(before, after)) checkNewLeader(nodeId, after)
    }
  }
}

// --- Log Matching --------------------------------------------------------------------------------------

/** The first occurrence, in any node's log, of an entry with a given index and term. */
interface SeenEntry {
  /** The block that contains the entry. */
  readonly block: LogEntry.EntryBlock
  readonly term: Term
  /** The term of the entry before it in that log. */
  readonly previousTerm: Term | undefined
  /**
   * An entry of another term at the same index, seen earlier. The entries of one index form a linked list.
   */
  readonly earlier: SeenEntry | undefined
}

/**
 * Log Matching: "if two logs contain an entry with the same index and term, then the logs are identical in
 * all entries up through the given index" (paper, figure 3 and section 5.3). As in the paper's proof, it is
 * enough that two entries with the same index and term have the same content and follow entries of the same
 * term.
 */
export const logMatching = (): Invariant => {
  const property = "Log Matching"
  /** By log index, the list of the entries that have been seen there. It rarely has more than one. */
  const seen: Array<SeenEntry | undefined> = []

  const findSeen = (index: LogIndex.LogIndex, term: Term): SeenEntry | undefined => {
    let known = seen[index]
    while (known !== undefined && known.term !== term) known = known.earlier
    return known
  }

  /** Records the entries of a block that are new, and compares the others with their first occurrence. */
  const checkBlock = (nodeId: NodeId, state: NodeState.NodeState, block: LogEntry.EntryBlock) => {
    const knownFirst = findSeen(block.firstIndex, block.firstTerm)
    const termBefore = RaftLog.termAt(state.log, LogIndex.plus(block.firstIndex, -1))
    // The nodes of a test run in one process, and can share a block's object. If this very block has been
    // checked before, and follows the same term here, its entries need no second look.
    if (knownFirst?.block === block && knownFirst.previousTerm === termBefore) return
    const last = LogEntry.lastIndex(block)
    for (let index = block.firstIndex; index <= last; index = LogIndex.plus(index, 1)) {
      const term = LogEntry.termAt(block, index)
      const previousTerm = RaftLog.termAt(state.log, LogIndex.plus(index, -1))
      const known = findSeen(index, term)
      if (known === undefined) seen[index] = { block, term, previousTerm, earlier: seen[index] }
      else if (known.previousTerm !== previousTerm || !haveSameEntry(known.block, block, index)) {
        throw new Violation(property, nodeId, `two entries at index ${index} of term ${term} differ`)
      }
    }
  }

  return {
    property,
    onStart: (nodeId, state) => {
      // Versions of a log share the array `blocks`, and only the first `blockCount` belong to this one.
      for (const block of state.log.blocks.slice(0, state.log.blockCount)) checkBlock(nodeId, state, block)
    },
    onTurn: (nodeId, { after, actions }) => {
      for (const action of actions) {
        if (action._tag !== "Persist") continue
        for (const block of action.blocks) {
          // A later event of the same turn may have truncated the block. It is then skipped.
          const isStillInLog = RaftLog.termAt(after.log, LogEntry.lastIndex(block)) === block.lastTerm
          if (isStillInLog) checkBlock(nodeId, after, block)
        }
      }
    }
  }
}

const haveSameEntry = (
  one: LogEntry.EntryBlock,
  other: LogEntry.EntryBlock,
  index: LogIndex.LogIndex
): boolean => one === other || sameEntry(LogEntry.entryAt(one, index), LogEntry.entryAt(other, index))

/**
 * State Machine Safety: "if a server has applied a log entry at a given index to its state machine, no other
 * server will ever apply a different log entry for the same index" (paper, figure 3, section 5.4.3).
 *
 * This also checks that a node applies entries in order, and none twice unless it has restarted. It may skip
 * entries only by restoring a snapshot, and that must not take it backwards.
 */
export const stateMachineSafety = (): Invariant => {
  const property = "State Machine Safety"
  /** By log index, the entry that the first node to get there has applied. */
  const firstApplied: Array<LogEntry.LogEntry | undefined> = []
  /** The index up to which each node has applied or restored its state since it last started. */
  const lastApplied = new Map<NodeId, number>()
  return {
    property,
    onStart: (nodeId) => {
      lastApplied.set(nodeId, 0)
    },
    onRestored: (nodeId, index) => {
      const last = lastApplied.get(nodeId) ?? 0
      if (index < last)
        throw new Violation(property, nodeId, `it was restored to index ${index} after ${last}`)
      lastApplied.set(nodeId, index)
    },
    onApplied: (nodeId, entry) => {
      const last = lastApplied.get(nodeId) ?? 0
      if (entry.index !== last + 1) {
        throw new Violation(property, nodeId, `it applied index ${entry.index} after ${last}`)
      }
      lastApplied.set(nodeId, entry.index)
      const known = firstApplied[entry.index]
      if (known === undefined) firstApplied[entry.index] = entry
      else if (!sameEntry(known, entry)) {
        throw new Violation(
          property,
          nodeId,
          `it applied an entry of term ${entry.term} at index ${entry.index}, where another node applied one of term ${known.term}`
        )
      }
    }
  }
}
