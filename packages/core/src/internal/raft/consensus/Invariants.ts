/**
 * The invariants that must hold after every event, or the node could lose committed entries. A failed check
 * throws, which stops the node with `InvariantBroken` before any of the turn's messages or writes go out. A
 * node that stops is better than one that forgets.
 *
 * Only a bug may fail a check, never a message: see docs/decisions/message-checks.md before you add one. For
 * most events the checks only compare fields.
 */
import type { LogIndex } from "../model/LogIndex.ts"
import type { NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

/** Throws if the step from `before` to `after` breaks an invariant. */
export const check = (before: NodeState, after: NodeState): void => {
  const { commitIndex, currentTerm, durability, log, role, votedFor } = after
  if (currentTerm < before.currentTerm)
    throw new Error(`The term fell from ${before.currentTerm} to ${currentTerm} (section 5.1)`)
  if (currentTerm === before.currentTerm && before.votedFor !== null && votedFor !== before.votedFor)
    throw new Error(`Term ${currentTerm} has two votes: ${before.votedFor}, ${votedFor} (section 5.2)`)
  if (commitIndex < before.commitIndex)
    throw new Error(`The commit index fell from ${before.commitIndex} to ${commitIndex} (figure 2)`)
  if (commitIndex > log.lastIndex)
    throw new Error(`The commit index ${commitIndex} is after the last entry, ${log.lastIndex} (figure 2)`)
  if (durability.durableIndex > log.lastIndex)
    throw new Error(`The durable index ${durability.durableIndex} is after the last entry, ${log.lastIndex}`)
  // Entries covered by a leader's snapshot are committed, whatever role this node has by now.
  if (commitIndex > before.commitIndex && commitIndex !== after.snapshot?.lastIndex) {
    if (role._tag === "Leader" && commitIndex < role.termStartIndex)
      throw new Error(`The leader committed entry ${commitIndex} of an earlier term (section 5.4.2)`)
    // A leader steps down when it commits its own removal.
    if (role._tag === "Follower" && before.role._tag !== "Leader" && commitIndex > role.verifiedIndex)
      throw new Error(`Committed ${commitIndex}, but verified only ${role.verifiedIndex} (section 5.3)`)
  }
  const hasOnlyGrown = log.blocks === before.log.blocks && log.blockCount >= before.log.blockCount
  if (!hasOnlyGrown) checkRemovedEntries(before, after)
}

/** The log was truncated, compacted or replaced. */
const checkRemovedEntries = (before: NodeState, after: NodeState): void => {
  const { base, lastIndex } = after.log
  const snapshotIndex = after.snapshot?.lastIndex ?? 0
  if (base.index > snapshotIndex)
    throw new Error(`Compacted to ${base.index}, but the snapshot ends at ${snapshotIndex} (section 7)`)
  // An entry with the same index and term proves that all earlier entries match too (Log Matching).
  const isKept = (index: LogIndex) =>
    index <= base.index || RaftLog.termAt(after.log, index) === RaftLog.termAt(before.log, index)
  if (!isKept(before.commitIndex))
    throw new Error(`The committed entry ${before.commitIndex} was removed (State Machine Safety)`)
  if (before.role._tag === "Leader" && after.role._tag === "Leader" && !isKept(before.log.lastIndex))
    throw new Error(`The leader removed its entry ${before.log.lastIndex} (Leader Append-Only)`)
  if (!isKept(after.durability.durableIndex))
    throw new Error(`Entry ${after.durability.durableIndex} was replaced, but still counts as durable`)
  const configurationIndex = after.configurations.later.at(-1)?.index ?? 0
  if (configurationIndex > lastIndex)
    throw new Error(`The removed configuration at ${configurationIndex} is still in force (section 6)`)
}
