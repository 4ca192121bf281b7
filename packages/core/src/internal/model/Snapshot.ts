/**
 * The metadata of a snapshot (paper, section 7), which contains the state after an index and replaces the log up to
 * there.
 */
import * as Schema from "effect/Schema"
import { LogIndex } from "./LogIndex.ts"
import { Membership } from "./Membership.ts"
import { Term } from "./Term.ts"

/**
 * Identifies a snapshot. Snapshots with the same id have the same bytes, so an interrupted transfer can be continued.
 * 1 to 100 letters, digits, dots, dashes or underscores.
 */
export const SnapshotId = Schema.String.check(Schema.isPattern(/^[A-Za-z0-9._-]{1,100}$/))

/**
 * What a snapshot covers, and the membership as of its last entry (paper, section 7).
 *
 * @category models
 * @since 0.1.0
 */
export const SnapshotMeta = Schema.Struct({
  id: SnapshotId,
  /** The index of the last entry that the snapshot covers (lastIncludedIndex in the paper). */
  lastIndex: LogIndex,
  /** The term of that entry (lastIncludedTerm). */
  lastTerm: Term,
  /** The timestamp of that entry, in milliseconds since the epoch. Later timestamps are not lower. */
  lastTimestampMillis: Schema.Finite,
  /** The timestamp of the first entry of `lastTerm` (see `ApplyMeta`). */
  termStartMillis: Schema.Finite,
  /** The clock for leases at that entry (see `ApplyMeta`). Absent if it is 0. */
  uptimeMillis: Schema.optionalKey(Schema.Finite),
  /** The membership as of that entry. */
  membership: Membership,
  /**
   * The number of bytes at the beginning that contain the clients' sessions (see `sessions/SessionTable`). The state
   * machine's bytes follow. Absent if there are no sessions.
   */
  sessionBytes: Schema.optionalKey(Schema.Natural),
  /** The state machine's version as of that entry (see `node/MachineUpgrade`). Absent for version 0. */
  machineVersion: Schema.optionalKey(Schema.Natural),
  /** The hash of that version's Schemas, so that a backup is not read with other ones. */
  signatureHash: Schema.optionalKey(Schema.Natural),
  /** For a snapshot that was restored from a backup: the name of its state machine. A node of another one refuses it. */
  machine: Schema.optionalKey(Schema.String),
  /** Only for a mark, an empty snapshot that says how far a state on disk is durable: the size of that state. */
  onDiskBytes: Schema.optionalKey(Schema.Natural)
})
export type SnapshotMeta = typeof SnapshotMeta.Type

/** A snapshot of the state machine. Later commands do not change it, even if it is consumed later. */
export interface MachineSnapshot {
  readonly meta: SnapshotMeta
  /** The bytes of the state, which are encoded while they are consumed. */
  readonly chunks: Iterable<Uint8Array>
}

const codec = Schema.fromJsonString(Schema.toCodecJson(SnapshotMeta))
const encodeJson = Schema.encodeSync(codec)

/** The encoded metadata, because every chunk that is sent to a follower contains it. */
const payloads = new WeakMap<SnapshotMeta, Uint8Array>()

/** Encodes metadata as JSON in UTF-8, for messages and files. */
export const toPayload = (meta: SnapshotMeta): Uint8Array => {
  const known = payloads.get(meta)
  if (known !== undefined) return known
  const payload = new TextEncoder().encode(encodeJson(meta))
  payloads.set(meta, payload)
  return payload
}
