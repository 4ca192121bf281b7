/**
 * What has happened in a run of a cluster, as immutable data: how each node looked over time, and when each
 * message was sent and arrived. From it the page draws the cluster at any time (see {@link at}), without
 * running anything again.
 *
 * There are two kinds of run. `SimulatedRun` records real nodes on virtual time. `ScriptRecording` records a
 * script, a list of commands such as `n1 times out`. A script has only an order of events, so its times are
 * made up: each step takes `stepMillis`.
 */
import type { RoleState } from "@effect-raft/core/internal/raft/consensus/NodeState"
import type { EntryKind } from "@effect-raft/core/internal/raft/model/LogEntry"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"

export interface Recording {
  /** The recording covers the time from 0 until this. */
  readonly endMillis: number
  readonly nodes: ReadonlyArray<RecordedNode>
  /** All messages, in the order in which they were sent. */
  readonly flights: ReadonlyArray<Flight>
  /** Each time that the network was split or healed, in the order of time. */
  readonly partitions: ReadonlyArray<Partition>
}

export interface RecordedNode {
  readonly id: NodeId
  /** In the order of time. */
  readonly moments: ReadonlyArray<Moment>
}

/** How a node looks from `atMillis` until its next moment. */
export interface Moment {
  readonly atMillis: number
  readonly nodeId: NodeId
  /** While a node is down, the other fields keep their last values. */
  readonly isUp: boolean
  readonly role: RoleState["_tag"]
  readonly term: number
  readonly votedFor: NodeId | null
  /** The leader that the node follows, or the node itself if it leads. `null` if it knows of none. */
  readonly leader: NodeId | null
  /** The nodes that have granted their vote to a candidate, or their pre-vote to a pre-candidate. */
  readonly votes: ReadonlyArray<NodeId>
  /** When the node times out unless it hears from a leader; `undefined` for a leader, and in a script. */
  readonly electionDeadlineMillis: number | undefined
  readonly commitIndex: number
  /** The log begins after this index. A snapshot covers the entries up to it. */
  readonly baseIndex: number
  readonly lastIndex: number
  /** The term of the entry at `lastIndex`, even if a snapshot has replaced that entry. */
  readonly lastTerm: number
  /** The last entries of the log, at most {@link maxRecordedEntries}. */
  readonly entries: ReadonlyArray<Entry>
}

/** A log entry, as a picture shows it. */
export interface Entry {
  readonly index: number
  readonly term: number
  readonly kind: EntryKind
  /** The text of a command; empty for other entries. */
  readonly text: string
}

/** A message, from when it was sent until it arrived or was lost. */
export interface Flight {
  readonly from: NodeId
  readonly to: NodeId
  readonly message: RaftMessage
  /** The entries of an AppendEntries; empty for other messages. */
  readonly entries: ReadonlyArray<Entry>
  readonly sentMillis: number
  /**
   * When the message will arrive, unless it is lost on the way. `undefined` if it is lost as it is sent, and
   * in a script, where only a command delivers it.
   */
  readonly dueMillis: number | undefined
  /** When the message arrived or was lost. `undefined` if it is still in transit when the recording ends. */
  readonly endMillis: number | undefined
  readonly isLost: boolean
}

/**
 * From `atMillis` until the next partition, the nodes in `apart` reach only each other, and so do the rest.
 * If `apart` is empty, the network is whole.
 */
export interface Partition {
  readonly atMillis: number
  readonly apart: ReadonlyArray<NodeId>
}

/**
 * The number of entries that a moment keeps, which is more than a picture of a log shows. If each moment kept
 * the whole log, the size of a recording would grow with the square of the run's length.
 */
export const maxRecordedEntries = 50

/** Everything that is visible at one time. */
export interface Picture {
  readonly nodes: ReadonlyArray<Moment>
  /** The messages in transit. */
  readonly flights: ReadonlyArray<Flight>
  /** The nodes that are cut off from the rest (see {@link Partition}). */
  readonly apart: ReadonlyArray<NodeId>
}

/** Returns the cluster as it was at a time of the recording. */
export const at = (recording: Recording, atMillis: number): Picture => ({
  // A node that has not started yet is shown as it will look when it starts.
  nodes: recording.nodes.flatMap(({ moments }) => lastUntil(moments, atMillis) ?? moments[0] ?? []),
  flights: recording.flights.filter((flight) => isInTransit(flight, atMillis)),
  apart: lastUntil(recording.partitions, atMillis)?.apart ?? noNodes
})

const isInTransit = ({ endMillis, sentMillis }: Flight, atMillis: number): boolean =>
  sentMillis <= atMillis && (endMillis === undefined || atMillis < endMillis)

/** One shared array, because the page compares `apart` by identity to see whether it has changed. */
const noNodes: Picture["apart"] = []

/** Finds the last item that is not after `atMillis`, by binary search. The items are in the order of time. */
const lastUntil = <Item extends { readonly atMillis: number }>(
  items: ReadonlyArray<Item>,
  atMillis: number
): Item | undefined => {
  // The items before `low` are not after `atMillis`, and those from `high` on are.
  let low = 0
  let high = items.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (items[middle]!.atMillis <= atMillis) low = middle + 1
    else high = middle
  }
  return items[low - 1]
}
