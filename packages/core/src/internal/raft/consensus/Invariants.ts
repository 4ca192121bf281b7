/**
 * The invariants that must hold after every event, or the node could lose committed entries. `Transition`
 * checks them in production too. A failed check throws, which stops the node with `InvariantBroken` before it
 * sends or writes anything that results from the current batch of events. A stopped node costs the cluster
 * one replica, but a node that forgets a vote or a committed entry can damage the whole cluster.
 *
 * Only a bug may fail a check. If a message could, one faulty member could stop all others, so read
 * docs/decisions/message-checks.md before you add a check. The sections and figures in the errors are those
 * of the Raft paper.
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

  // A node may advance its commit index only as far as its role allows. The exception is installing a
  // leader's snapshot, whose entries are committed whatever role this node has by now.
  if (commitIndex > before.commitIndex && commitIndex !== after.snapshot?.lastIndex) {
    if (role._tag === "Leader" && commitIndex < role.termStartIndex)
      throw new Error(`The leader committed entry ${commitIndex} of an earlier term (section 5.4.2)`)
    // A leader that commits its own removal steps down in the same step. It is then a follower that has
    // verified nothing, but it has committed as the leader.
    const wasLeader = before.role._tag === "Leader"
    if (role._tag === "Follower" && !wasLeader && commitIndex > role.verifiedIndex)
      throw new Error(`Committed ${commitIndex}, but verified only ${role.verifiedIndex} (section 5.3)`)
  }

  // Appending reuses the log's array of blocks, and removing entries makes a new one (see `RaftLog`). So most
  // events can skip the remaining checks, which have to look up entries.
  const hasOnlyGrown = log.blocks === before.log.blocks && log.blockCount >= before.log.blockCount
  if (!hasOnlyGrown) checkRemovedEntries(before, after)
}

/** Checks a step that may have truncated, compacted or replaced the log. */
const checkRemovedEntries = (before: NodeState, after: NodeState): void => {
  const { base, lastIndex } = after.log
  const snapshotIndex = after.snapshot?.lastIndex ?? 0
  if (base.index > snapshotIndex)
    throw new Error(`Compacted to ${base.index}, but the snapshot ends at ${snapshotIndex} (section 7)`)

  // Whether the entries up to `index` have survived the step, in the snapshot or in the log. Comparing the
  // last of them is enough: if it has the same term as before, all earlier entries are unchanged too (Log
  // Matching).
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
