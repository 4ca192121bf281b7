/**
 * Election Safety: "at most one leader can be elected in a given term" (paper, figure 3 and section 5.2).
 */
import { LogEntry, LogIndex, type NodeState, RaftLog } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import type { Term } from "@effect-raft/core/LogEntry"
import { type Invariant, sameEntry, Violation } from "./Invariant.ts"

export const electionSafety = (): Invariant => {
  const property = "Election Safety"
  const leaders = new Map<Term, Pick<NodeState.NodeState, "self" | "storeId">>()
  return {
    property,
    onTurn: (nodeId, { after }) => {
      if (after.role._tag !== "Leader") return
      const known = leaders.get(after.currentTerm)
      if (known === undefined) leaders.set(after.currentTerm, { self: nodeId, storeId: after.storeId })
      else if (known.storeId !== after.storeId) {
        throw new Violation(property, nodeId, `term ${after.currentTerm} already has a leader, ${known.self}`)
      }
    }
  }
}

/**
 * Leader Append-Only: "a leader never overwrites or deletes entries in its log; it only appends new entries"
 * (paper, figure 3).
 */

export const leaderAppendOnly = (): Invariant => {
  const property = "Leader Append-Only"
  return {
    property,
    onTurn: (nodeId, { before, after }) => {
      const stays =
        before.role._tag === "Leader" &&
        after.role._tag === "Leader" &&
        before.currentTerm === after.currentTerm
      if (!stays || before.log === after.log) return
      if (RaftLog.termAt(after.log, before.log.lastIndex) !== before.log.lastTerm) {
        throw new Violation(property, nodeId, `its entry at ${before.log.lastIndex} is gone`)
      }
    }
  }
}

/**
 * Leader Completeness: "if a log entry is committed in a given term, then that entry will be present in the
 * logs of the leaders for all higher-numbered terms" (paper, figure 3 and section 5.4). Because of Log
 * Matching it is enough to check the last entry committed in each earlier term.
 */

export const leaderCompleteness = (): Invariant => {
  const property = "Leader Completeness"
  // For each term, the last index that its leader committed, and the term of the entry there.
  const committed = new Map<Term, { readonly index: LogIndex.LogIndex; readonly term: Term }>()
  return {
    property,
    onTurn: (nodeId, { before, after }) => {
      if (after.role._tag !== "Leader") return
      if (after.commitIndex > (committed.get(after.currentTerm)?.index ?? LogIndex.zero)) {
        const term = RaftLog.termAt(after.log, after.commitIndex)!
        committed.set(after.currentTerm, { index: after.commitIndex, term })
      }
      if (before.role._tag === "Leader" && before.currentTerm === after.currentTerm) return
      for (const [inTerm, last] of committed) {
        // Entries before the base are in the leader's snapshot.
        if (inTerm >= after.currentTerm || last.index < after.log.base.index) continue
        if (RaftLog.termAt(after.log, last.index) !== last.term) {
          throw new Violation(
            property,
            nodeId,
            `it is leader of term ${after.currentTerm} without the entry at ${last.index} that was committed in term ${inTerm}`
          )
        }
      }
    }
  }
}

// --- Log Matching --------------------------------------------------------------------------------------

/** The first occurrence of an entry. */
interface Seen {
  readonly block: LogEntry.EntryBlock
  readonly term: Term
  readonly previousTerm: Term | undefined
  /** An entry of another term at the same index, seen earlier. */
  readonly other: Seen | undefined
}

/**
 * Log Matching: "if two logs contain an entry with the same index and term, then the logs are identical in
 * all entries up through the given index" (paper, figure 3 and section 5.3). As in the paper's proof, it is
 * enough that two entries with the same index and term have the same content and follow entries of the same
 * term.
 */
export const logMatching = (): Invariant => {
  const property = "Log Matching"
  /** The entries by index; rarely more than one for each. */
  const seen: Array<Seen | undefined> = []

  const find = (index: LogIndex.LogIndex, term: Term): Seen | undefined => {
    let known = seen[index]
    while (known !== undefined && known.term !== term) known = known.other
    return known
  }

  const checkBlock = (nodeId: NodeId, state: NodeState.NodeState, block: LogEntry.EntryBlock) => {
    const first = find(block.firstIndex, block.firstTerm)
    const termBefore = RaftLog.termAt(state.log, LogIndex.plus(block.firstIndex, -1))
    // Nodes in one process share blocks in memory, so a known block needs no further check.
    if (first?.block === block && first.previousTerm === termBefore) return
    const last = LogEntry.lastIndex(block)
    for (let index = block.firstIndex; index <= last; index = LogIndex.plus(index, 1)) {
      const term = LogEntry.termAt(block, index)
      const previousTerm = RaftLog.termAt(state.log, LogIndex.plus(index, -1))
      const known = find(index, term)
      if (known === undefined) seen[index] = { block, term, previousTerm, other: seen[index] }
      else if (known.previousTerm !== previousTerm || !holdSame(known.block, block, index)) {
        throw new Violation(property, nodeId, `two entries at index ${index} of term ${term} differ`)
      }
    }
  }

  return {
    property,
    onStart: (nodeId, state) => {
      for (const block of state.log.blocks.slice(0, state.log.blockCount)) checkBlock(nodeId, state, block)
    },
    onTurn: (nodeId, { after, actions }) => {
      for (const action of actions) {
        if (action._tag !== "Persist") continue
        // A later event of the same turn may have removed entries again; only the remaining ones are checked.
        for (const block of action.blocks) {
          if (RaftLog.termAt(after.log, LogEntry.lastIndex(block)) === block.lastTerm)
            checkBlock(nodeId, after, block)
        }
      }
    }
  }
}

const holdSame = (one: LogEntry.EntryBlock, other: LogEntry.EntryBlock, index: LogIndex.LogIndex): boolean =>
  one === other || sameEntry(LogEntry.entryAt(one, index), LogEntry.entryAt(other, index))

/**
 * State Machine Safety: "if a server has applied a log entry at a given index to its state machine, no other
 * server will ever apply a different log entry for the same index" (paper, figure 3, section 5.4.3). A node
 * applies entries in order, each once per run.
 */

export const stateMachineSafety = (): Invariant => {
  const property = "State Machine Safety"
  /** The first applied entry at each index. */
  const applied: Array<LogEntry.LogEntry | undefined> = []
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
      const known = applied[entry.index]
      if (known === undefined) applied[entry.index] = entry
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
