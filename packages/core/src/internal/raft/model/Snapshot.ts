/**
 * The metadata of a snapshot (paper, section 7), and the interfaces through which an application writes and
 * restores its state. A snapshot contains the state as of an index, and replaces the log up to that index.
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
  /**
   * The timestamp of the first entry of `lastTerm`. Handlers see it as `ApplyMeta.termStartMillis`, so it
   * must outlive that entry.
   */
  termStartMillis: Schema.Finite,
  /** The membership as of that entry. */
  membership: Membership,
  /**
   * The entries up to this index must not be sent to peers, and are dropped from the log. A peer may be
   * unable to apply them, for example because they are for a state machine that has been removed since. A
   * peer that lacks them gets the snapshot instead.
   */
  obsoleteIndex: Schema.optionalKey(LogIndex),
  /**
   * The size of the files in which the application keeps its state itself, such as a database. Present only
   * in a _mark_: a snapshot that leaves those files out, and only records that they are durable at least up
   * to `lastIndex`.
   */
  ownFileBytes: Schema.optionalKey(Schema.Natural)
})
export type SnapshotMeta = typeof SnapshotMeta.Type

/**
 * A snapshot of the state machines that is yet to be written. Its chunks show the state at `meta.lastIndex`,
 * even if more commands are applied before they are consumed.
 */
export interface MachineSnapshot {
  readonly meta: SnapshotMeta
  /** The bytes of the state, encoded lazily as they are consumed. */
  readonly chunks: Iterable<Uint8Array>
}

/**
 * A new state that is being built from the chunks of a snapshot, alongside the current state. Only the most
 * recently started restoration is used.
 */
export interface Restoration {
  /**
   * Adds the next chunk, which may be any size. Nobody modifies the chunk's bytes afterwards, so the
   * restoration may keep them without a copy. A call should take at most a few milliseconds, because it
   * blocks the event loop.
   */
  readonly add: (chunk: Uint8Array) => void

  /**
   * Needed only if `add` queues its chunk instead of decoding it. Decodes queued data for a few milliseconds,
   * and returns whether any is left.
   */
  readonly step?: (() => boolean) | undefined

  /**
   * Replaces the current state with the new one. Throws, and leaves the state unchanged, if the snapshot is
   * invalid.
   */
  readonly finish: () => void
}
