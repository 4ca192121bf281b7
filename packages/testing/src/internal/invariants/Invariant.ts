/**
 * The interface of a safety property that is checked while a cluster runs.
 *
 * An invariant receives each start and each turn of every node, stores what it needs, and throws a
 * {@link Violation} as soon as the property does not hold.
 */
import * as Bytes from "effect/Bytes"
import type { NodeState, RaftTrace } from "@effect-raft/core/unstable"
import type { LogEntry, LogIndex } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"

/** A property of Raft did not hold. */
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

/** Checks one property of one cluster from the cluster's start. */
export interface Invariant {
  readonly property: string
  readonly onStart?: (nodeId: NodeId, state: NodeState.NodeState) => void
  readonly onTurn?: (nodeId: NodeId, turn: RaftTrace.Turn) => void
  /** One event of a turn. */
  readonly onStep?: (nodeId: NodeId, step: RaftTrace.Step) => void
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
