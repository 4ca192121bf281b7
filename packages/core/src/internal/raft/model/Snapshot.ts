/**
 * The metadata of a snapshot (paper, section 7), which contains the state after an index and replaces the log up to
 * there.
 */
import * as Schema from "effect/Schema"
import { withApplicationFields } from "./ApplicationFields.ts"
import { LogIndex } from "./LogIndex.ts"
import { Membership } from "./Membership.ts"
import { Term } from "./Term.ts"

/**
 * Identifies a snapshot. Snapshots with the same id have the same bytes, so an interrupted transfer can be continued.
 * 1 to 100 letters, digits, dots, dashes or underscores.
 */
export const SnapshotId = Schema.String.check(Schema.isPattern(/^[A-Za-z0-9._-]{1,100}$/))

/**
 * What a snapshot covers, and the membership as of its last entry (paper, section 7). The application may add fields.
 *
 * @category models
 * @since 0.1.0
 */
export const SnapshotMeta = withApplicationFields({
  id: SnapshotId,
  /** The index of the last entry that the snapshot covers (lastIncludedIndex in the paper). */
  lastIndex: LogIndex,
  /** The term of that entry (lastIncludedTerm). */
  lastTerm: Term,
  /** The timestamp of that entry, in milliseconds since the epoch. Later timestamps are not lower. */
  lastTimestampMillis: Schema.Finite,
  /** The timestamp of the first entry of `lastTerm` (see `ApplyMeta`). */
  termStartMillis: Schema.Finite,
  /** The membership as of that entry. */
  membership: Membership,
  /** The log is dropped at least up to this index: a peer may be unable to apply those entries, so it must get the snapshot. */
  obsoleteIndex: Schema.optionalKey(LogIndex),
  /**
   * Only for a mark: a snapshot that leaves out the application's own files, because they are durable at least up to
   * `lastIndex`. The size of those files.
   */
  onDiskBytes: Schema.optionalKey(Schema.Natural)
})
export type SnapshotMeta = typeof SnapshotMeta.Type

/** A snapshot of the state machines. Later commands do not change it, even if it is consumed later. */
export interface MachineSnapshot {
  readonly meta: SnapshotMeta
  /** The bytes of the state, which are encoded while they are consumed. */
  readonly chunks: Iterable<Uint8Array>
}

/** A state that is being restored from a snapshot. Only the last one that was begun is used. */
export interface Restoration {
  /**
   * Adds the next chunk, which may have any size. Its bytes are never modified, so they may be kept. Should take at
   * most a few milliseconds.
   */
  readonly add: (chunk: Uint8Array) => void

  /** For an `add` that only queues its chunk: decodes for a few milliseconds, and returns whether more is queued. */
  readonly step?: (() => boolean) | undefined

  /** Replaces the state. Throws, and leaves the state unchanged, if the snapshot is invalid. */
  readonly finish: () => void
}
