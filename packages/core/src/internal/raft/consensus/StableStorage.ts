/**
 * Changes to the persistent state, and the messages that wait until those changes are durable (paper, figure
 * 2: "updated on stable storage before responding to RPCs").
 *
 * The rules never wait for the disk. Every write gets a sequence number, and a message that depends on a
 * write is sent when that write is durable.
 */
import type { EntryBlock } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"
import type { Term } from "../model/Term.ts"
import type { Emit } from "./Action.ts"
import * as Configurations from "./Configurations.ts"
import type { Persisted } from "./Event.ts"
import type { Durability, NodeState } from "./NodeState.ts"
import * as RaftLog from "./RaftLog.ts"

/** Sets the term and the vote, and persists both. */
export const setTermAndVote = (
  state: NodeState,
  currentTerm: Term,
  votedFor: NodeId | null,
  emit: Emit
): NodeState => {
  if (currentTerm === state.currentTerm && votedFor === state.votedFor) return state
  const writeSeq = state.durability.lastSeq + 1
  emit({
    _tag: "Persist",
    writeSeq,
    hardState: { currentTerm, votedFor },
    blocks: [],
    lastIndex: state.log.lastIndex
  })
  return {
    ...state,
    currentTerm,
    votedFor,
    durability: { ...state.durability, lastSeq: writeSeq, hardStateSeq: writeSeq }
  }
}

/**
 * Appends blocks to the log, after truncating it at `truncateFrom` if given, and persists the change. The
 * write also contains the commit index: committed entries are already in the log and are never truncated
 * (Leader Completeness, section 5.4). The membership follows the configurations in the log.
 */
export const appendBlocks = (
  state: NodeState,
  blocks: ReadonlyArray<EntryBlock>,
  truncateFrom: LogIndex.LogIndex | undefined,
  emit: Emit
): NodeState => {
  const kept = truncateFrom === undefined ? state.log : RaftLog.truncateFrom(state.log, truncateFrom)
  let log = kept
  for (const block of blocks) log = RaftLog.append(log, block)
  const writeSeq = state.durability.lastSeq + 1
  emit({
    _tag: "Persist",
    writeSeq,
    ...(truncateFrom === undefined ? undefined : { truncateFrom }),
    blocks,
    committed: state.commitIndex,
    lastIndex: log.lastIndex
  })
  const durability: Durability =
    truncateFrom === undefined
      ? { ...state.durability, lastSeq: writeSeq }
      : {
          ...state.durability,
          lastSeq: writeSeq,
          truncationSeq: writeSeq,
          durableIndex: LogIndex.min(state.durability.durableIndex, LogIndex.plus(truncateFrom, -1))
        }
  const { configurations } = state
  const earlier =
    truncateFrom === undefined ? configurations : Configurations.truncateFrom(configurations, truncateFrom)
  return withConfigurations({ ...state, log, durability }, Configurations.append(earlier, blocks))
}

/** Uses the latest of these configurations from now on. */
export const withConfigurations = (
  state: NodeState,
  configurations: Configurations.Configurations
): NodeState => {
  if (configurations === state.configurations) return state
  const { membership } = Configurations.latest(configurations)
  // Keeps the object if the membership is the same, so that others can detect a change by comparing
  // references.
  return {
    ...state,
    configurations,
    membership: Membership.isSame(state.membership, membership) ? state.membership : membership
  }
}

/**
 * Replaces the log with `log`, which begins later and has no new entries, and persists that. `cutFrom` is
 * given if the old log ends before the snapshot or conflicts with it. Then no entry is kept, and `cutFrom` is
 * the index of the old log's first entry. The snapshot that covers the removed entries is already durable.
 */
export const setLogBase = (
  state: NodeState,
  log: RaftLog.RaftLog,
  cutFrom: LogIndex.LogIndex | undefined,
  emit: Emit
): NodeState => {
  const writeSeq = state.durability.lastSeq + 1
  emit({
    _tag: "Persist",
    writeSeq,
    ...(cutFrom === undefined ? undefined : { truncateFrom: cutFrom }),
    base: log.base,
    blocks: [],
    lastIndex: log.lastIndex
  })
  const durable = cutFrom === undefined ? state.durability.durableIndex : log.base.index
  return {
    ...state,
    log,
    durability: {
      ...state.durability,
      lastSeq: writeSeq,
      truncationSeq: cutFrom === undefined ? state.durability.truncationSeq : writeSeq,
      durableIndex: LogIndex.max(durable, log.base.index)
    }
  }
}

/** All writes up to a sequence number are durable. */
export const persisted = (state: NodeState, event: Persisted): NodeState => {
  const { durability } = state
  if (event.writeSeq <= durability.durableSeq) return state
  // If the log was truncated after this write, its entries may have been replaced since.
  const isAfterLastTruncation = event.writeSeq >= durability.truncationSeq
  return {
    ...state,
    durability: {
      ...durability,
      durableSeq: event.writeSeq,
      durableIndex: isAfterLastTruncation
        ? LogIndex.max(durability.durableIndex, event.lastIndex as LogIndex.LogIndex)
        : durability.durableIndex
    }
  }
}

/** Sends a message that depends on all writes up to `writeSeq`, as soon as they are durable. */
export const sendAfter = (
  state: NodeState,
  writeSeq: number,
  to: NodeId,
  message: RaftMessage,
  emit: Emit
): void =>
  writeSeq <= state.durability.durableSeq
    ? emit({ _tag: "SendNow", to, message })
    : emit({ _tag: "SendWhenDurable", writeSeq, to, message })

/** Sends a reply in the current term, once the term and the vote are durable. */
export const sendWhenTermAndVoteAreDurable = (
  state: NodeState,
  to: NodeId,
  message: RaftMessage,
  emit: Emit
): void => sendAfter(state, state.durability.hardStateSeq, to, message, emit)
