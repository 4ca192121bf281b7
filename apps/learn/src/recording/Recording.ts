/**
 * What happened in a run of a cluster, as immutable data: how each node looked from when to when, and when
 * each message was sent and arrived. A picture of any moment can be drawn from it, without running anything
 * again.
 *
 * `ScriptRecording` records a script, `SimulatedRun` a simulation. In the recording of a script each step
 * takes `stepMillis`.
 */
import type { RoleState } from "@effect-raft/core/internal/raft/consensus/NodeState"
import type { EntryKind } from "@effect-raft/core/internal/raft/model/LogEntry"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"

export interface Recording {
  readonly endMillis: number
  readonly nodes: ReadonlyArray<RecordedNode>
  /** In the order in which they were sent. */
  readonly flights: ReadonlyArray<Flight>
  /** Changes of the network, in order. */
  readonly partitions: ReadonlyArray<Partition>
}

export interface RecordedNode {
  readonly id: NodeId
  /** In order; each is valid until the next. */
  readonly moments: ReadonlyArray<Moment>
}

/** A node, from `atMillis` until its next moment. */
export interface Moment {
  readonly atMillis: number
  readonly nodeId: NodeId
  /** While a node is down, the rest is what it last was. */
  readonly isUp: boolean
  readonly role: RoleState["_tag"]
  readonly term: number
  readonly votedFor: NodeId | null
  /** The leader that the node follows, or itself. */
  readonly leader: NodeId | null
  /** The votes that a candidate has received in this role. */
  readonly votes: ReadonlyArray<NodeId>
  /** When the node times out unless it hears from a leader; `undefined` for a leader, and in a script. */
  readonly electionDeadlineMillis: number | undefined
  readonly commitIndex: number
  /** The log begins after this index; a snapshot covers what is before. */
  readonly baseIndex: number
  readonly lastIndex: number
  /** The end of the log: at most {@link maxRecordedEntries}. */
  readonly entries: ReadonlyArray<Entry>
}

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
  /** The entries in the message. */
  readonly entries: ReadonlyArray<Entry>
  readonly sentMillis: number
  /**
   * When the message arrives unless something prevents it. `undefined` if it is lost at once, and in a
   * script.
   */
  readonly dueMillis: number | undefined
  /** `undefined` while the message is in transit. */
  readonly endMillis: number | undefined
  readonly isLost: boolean
}

/** From `atMillis` on, the nodes in `apart` reach only each other, and so do the rest. */
export interface Partition {
  readonly atMillis: number
  readonly apart: ReadonlyArray<NodeId>
}

/**
 * Enough for every picture of a log. With all entries, the recording of a long run would grow with its
 * square.
 */
export const maxRecordedEntries = 50

/** Everything that is visible at one time. */
export interface Picture {
  readonly nodes: ReadonlyArray<Moment>
  /** The messages in transit. */
  readonly flights: ReadonlyArray<Flight>
  readonly apart: ReadonlyArray<NodeId>
}

/** The cluster at any time of the recording. */
export const at = (recording: Recording, atMillis: number): Picture => ({
  // Before a script has started its nodes, they look as they will then.
  nodes: recording.nodes.flatMap(({ moments }) => lastUntil(moments, atMillis) ?? moments[0] ?? []),
  flights: recording.flights.filter(
    ({ endMillis, sentMillis }) => sentMillis <= atMillis && (endMillis === undefined || atMillis < endMillis)
  ),
  apart: lastUntil(recording.partitions, atMillis)?.apart ?? noNodes
})

/** One shared empty array, so that a page sees that nothing has changed. */
const noNodes: Picture["apart"] = []

/** The last item that is not after `atMillis`, by binary search. */
const lastUntil = <Item extends { readonly atMillis: number }>(
  items: ReadonlyArray<Item>,
  atMillis: number
): Item | undefined => {
  let [low, high] = [0, items.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (items[middle]!.atMillis <= atMillis) low = middle + 1
    else high = middle
  }
  return items[low - 1]
}
