/**
 * Records the Raft state of each node of a test cluster and the entries that it has applied, so that a test
 * can inspect them through `TestNodes`. A node's record begins anew at each start, and remains readable after
 * the node has stopped.
 */
import { LogIndex, type NodeState, type RaftTrace } from "@effect-raft/core/unstable"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"

/** What a node has done since its latest start. */
interface NodeRecord {
  /** The state after the node's latest turn (one batch of events). */
  state: NodeState.NodeState
  readonly applied: Array<LogEntry>
  appliedIndex: LogIndex.LogIndex
}

export class NodeObserver {
  private readonly records = new Map<NodeId, NodeRecord>()
  /** By log index, the entry that a node has most recently applied there. It outlives restarts. */
  private readonly entriesByIndex: Array<LogEntry | undefined> = []

  /** Returns the tracer that fills the node's record. */
  makeTracer(nodeId: NodeId): RaftTrace.RaftTracer {
    // Set by `onStart`, which comes before the other callbacks.
    let record: NodeRecord
    return {
      onStart: (state) => {
        record = { state, applied: [], appliedIndex: LogIndex.zero }
        this.records.set(nodeId, record)
      },
      onTurn: ({ after }) => {
        record.state = after
      },
      onRestored: (index) => {
        record.appliedIndex = index
      },
      onApplied: (entry) => {
        record.applied.push(this.shareEntry(entry))
        record.appliedIndex = entry.index
      }
    }
  }

  /**
   * Each node decodes its own copy of an entry. To save memory, this returns the same object for all copies.
   * Entries with the same index and term are equal, by the Log Matching property.
   */
  private shareEntry(entry: LogEntry): LogEntry {
    const known = this.entriesByIndex[entry.index]
    if (known?.term === entry.term) return known
    this.entriesByIndex[entry.index] = entry
    return entry
  }

  stateOf(nodeId: NodeId): NodeState.NodeState | undefined {
    return this.records.get(nodeId)?.state
  }

  /**
   * The entries that the node has applied since its latest start, which excludes any that it got in a
   * snapshot.
   */
  appliedBy(nodeId: NodeId): ReadonlyArray<LogEntry> {
    return this.records.get(nodeId)?.applied ?? []
  }

  /** The index that the node has reached, by applying entries or by restoring a snapshot. */
  appliedIndexOf(nodeId: NodeId): LogIndex.LogIndex {
    return this.records.get(nodeId)?.appliedIndex ?? LogIndex.zero
  }

  appliedAt(index: LogIndex.LogIndex): LogEntry | undefined {
    return this.entriesByIndex[index]
  }
}
