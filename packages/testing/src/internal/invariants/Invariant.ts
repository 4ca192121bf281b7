/**
 * The interface of a safety property that is checked while a test cluster runs. `Invariants.ts` lists all
 * such properties, and connects them to the nodes.
 *
 * One invariant sees what happens on all nodes of a cluster. It remembers what it needs, and throws a
 * {@link Violation} as soon as its property does not hold.
 */
import * as Bytes from "effect/Bytes"
import type { NodeState, RaftTrace } from "@effect-raft/core/unstable"
import type { LogEntry, LogIndex } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"

/** A safety property of Raft, or one of the user's state machine, did not hold on the node `nodeId`. */
export class Violation extends Error {
  readonly property: string
  readonly nodeId: NodeId

  constructor(property: string, nodeId: NodeId, detail: string) {
    super(`${property} is violated at ${nodeId}: ${detail}`)
    this.name = "Violation"
    this.property = property
    this.nodeId = nodeId
  }
}

/**
 * Checks one property of one cluster, which it must observe from the cluster's start. The callbacks
 * correspond to those of a `RaftTracer`, with the id of the node added.
 */
export interface Invariant {
  readonly property: string
  /** The node has started or restarted, with this state from its storage. */
  readonly onStart?: (nodeId: NodeId, state: NodeState.NodeState) => void
  /** The node has completed a turn (one batch of events). */
  readonly onTurn?: (nodeId: NodeId, turn: RaftTrace.Turn) => void
  /** The node has handled one event of a turn. */
  readonly onStep?: (nodeId: NodeId, step: RaftTrace.Step) => void
  /** The node's state machine was restored from a snapshot that ends at `index`. */
  readonly onRestored?: (nodeId: NodeId, index: LogIndex) => void
  readonly onApplied?: (nodeId: NodeId, entry: LogEntry) => void
}

/** Whether two entries have the same index, term, kind, machine, timestamp and payload. */
export const sameEntry = (a: LogEntry, b: LogEntry): boolean =>
  a.index === b.index &&
  a.term === b.term &&
  a.kind === b.kind &&
  a.machine === b.machine &&
  a.timestampMillis === b.timestampMillis &&
  Bytes.Equivalence(a.payload, b.payload)
