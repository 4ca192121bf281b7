/**
 * What a state machine hands to Raft for a snapshot. To _capture_ its state, it returns a cheap view that
 * later commands do not change. The view is encoded afterwards, chunk by chunk, while commands go on:
 * `SnapshotWriting` does so to store it, and `SnapshotStream` to read it for a backup.
 */
import type * as Effect from "effect/Effect"
import * as Configurations from "../consensus/Configurations.ts"
import type { LogEntry } from "../model/LogEntry.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { MachineSnapshot, SnapshotMeta } from "../model/Snapshot.ts"
import type { SnapshotStore } from "../ports/RaftStorage.ts"

/** The state as the state machine has captured it, ready to be written. */
export interface CapturedSnapshot extends MachineSnapshot {
  /** Replaces the store's writer, for a state machine that must make its own files durable first. */
  readonly writer?: ReturnType<SnapshotStore["writer"]> | undefined
  /** Runs before anything is written, and fails if this snapshot must not replace the log. */
  readonly check?: Effect.Effect<void, LossyState> | undefined
}

/** The snapshot would lack a part of the state. The message says which, and quotes none of its values. */
export class LossyState extends Error {
  readonly _tag = "LossyState"
}

/**
 * Raft doesn't know when a term began once its first entry has been compacted, and never reads that time. An
 * application that needs it tracks it, and overwrites this value (see `Replicas.completeMeta`).
 */
const untrackedTermStartMillis = 0

/**
 * The metadata of a snapshot that ends with the entry `last`. The application may add fields of its own.
 * `idSuffix` is usually random, so that two snapshots of one node at the same index get different ids.
 */
export const makeMeta = (
  nodeId: NodeId,
  idSuffix: number,
  configurations: Configurations.Configurations,
  last: Pick<LogEntry, "index" | "term" | "timestampMillis">
): SnapshotMeta => ({
  id: `${nodeId}-${last.index}-${idSuffix.toString(36)}`,
  lastIndex: last.index,
  lastTerm: last.term,
  lastTimestampMillis: last.timestampMillis,
  termStartMillis: untrackedTermStartMillis,
  membership: Configurations.at(configurations, last.index)
})
