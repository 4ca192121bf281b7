/** Records each node's state after its last turn and the entries that it has applied. */
import { LogIndex, type NodeState, type RaftTrace } from "@effect-raft/core/unstable"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"

/** What was recorded in one run of a node. */
interface NodeRecord {
  /** After its last turn. */
  state: NodeState.NodeState
  readonly applied: Array<LogEntry>
  appliedIndex: LogIndex.LogIndex
}

export class NodeObserver {
  private readonly records = new Map<NodeId, NodeRecord>()
  /** The last entry that any node applied at an index. */
  private readonly everApplied: Array<LogEntry | undefined> = []

  /** Records the events of a node, starting over at each restart. */
  makeTracer(nodeId: NodeId): RaftTrace.RaftTracer {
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

  /** Each node decodes its own copy of an entry; only one is kept. */
  private shareEntry(entry: LogEntry): LogEntry {
    const known = this.everApplied[entry.index]
    if (known?.term === entry.term) return known
    this.everApplied[entry.index] = entry
    return entry
  }

  stateOf(nodeId: NodeId): NodeState.NodeState | undefined {
    return this.records.get(nodeId)?.state
  }

  /** The entries applied since the node's last start, without those in a snapshot. */
  appliedBy(nodeId: NodeId): ReadonlyArray<LogEntry> {
    return this.records.get(nodeId)?.applied ?? []
  }

  /** The last applied index, by entries or by a snapshot. */
  appliedIndexOf(nodeId: NodeId): LogIndex.LogIndex {
    return this.records.get(nodeId)?.appliedIndex ?? LogIndex.zero
  }

  appliedAt(index: LogIndex.LogIndex): LogEntry | undefined {
    return this.everApplied[index]
  }
}
