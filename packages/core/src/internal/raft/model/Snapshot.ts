/**
 * The metadata of a snapshot (paper, section 7). A snapshot contains the state as of an index, and replaces
 * the log up to that index.
 */
import * as Schema from "effect/Schema"
import { withApplicationFields } from "./ApplicationFields.ts"
import { LogIndex } from "./LogIndex.ts"
import { Membership } from "./Membership.ts"
import { Term } from "./Term.ts"

/**
 * Identifies a snapshot. Snapshots with the same id have the same bytes, so an interrupted transfer can be
 * resumed. 1 to 100 letters, digits, dots, dashes or underscores.
 */
export const SnapshotId = Schema.String.check(Schema.isPattern(/^[A-Za-z0-9._-]{1,100}$/))

/**
 * What a snapshot covers, and the membership as of its last entry (paper, section 7). The application may add
 * fields.
 *
 * @since 0.1.0
 * @category models
 */
export const SnapshotMeta = withApplicationFields({
  id: SnapshotId,
  /** The index of the last entry that the snapshot covers (lastIncludedIndex in the paper). */
  lastIndex: LogIndex,
  /** The term of that entry (lastIncludedTerm). */
  lastTerm: Term,
  /** The timestamp of that entry, in milliseconds since the epoch. Later timestamps are never lower. */
  lastTimestampMillis: Schema.Finite,
  /** The timestamp of the first entry of `lastTerm` (see `ApplyMeta`). */
  termStartMillis: Schema.Finite,
  /** The membership as of that entry. */
  membership: Membership,
  /**
   * The log is dropped at least up to this index: a peer may be unable to apply those entries, so it must get
   * the snapshot.
   */
  obsoleteIndex: Schema.optionalKey(LogIndex),
  /**
   * The size of the application's own files. Present only in a mark: a snapshot that leaves those files out,
   * because they are durable at least up to `lastIndex`.
   */
  ownFileBytes: Schema.optionalKey(Schema.Natural)
})
export type SnapshotMeta = typeof SnapshotMeta.Type

/** A snapshot of the state machines. Later commands do not change it, even if it is consumed later. */
export interface MachineSnapshot {
  readonly meta: SnapshotMeta
  /** The bytes of the state, encoded lazily as they are consumed. */
  readonly chunks: Iterable<Uint8Array>
}

/** A state that is being restored from a snapshot. Only the most recently started restoration is used. */
export interface Restoration {
  /**
   * Adds the next chunk, which may be any size. Its bytes are never modified, so they may be kept. Should
   * take at most a few milliseconds.
   */
  readonly add: (chunk: Uint8Array) => void

  /**
   * For an `add` that only queues its chunk: decodes for a few milliseconds, and returns whether more is
   * queued.
   */
  readonly step?: (() => boolean) | undefined

  /** Replaces the state. Throws, and leaves the state unchanged, if the snapshot is invalid. */
  readonly finish: () => void
}
