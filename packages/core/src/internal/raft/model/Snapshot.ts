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
 * Names the contents of a state on disk, so that an entry can say what it was evaluated on. After a command it is the term of
 * the leader that has evaluated it, and a count of that leader. No name is used for two states.
 */
const StateName = Schema.Tuple([Schema.Natural, Schema.Natural])
export type StateName = typeof StateName.Type

/** The name after an entry that changes the state without an evaluation: a migration or an alarm. No leader has term 0. */
export const nameStateAt = (index: number): StateName => [0, index]

/** The migrations that a state on disk has had (see `machines/database/MigrationHistory`). */
const MigrationHistory = Schema.Struct({
  /** The hash of each applied migration, in their order. */
  hashes: Schema.Array(Schema.Natural),
  lastName: Schema.optionalKey(Schema.NullOr(Schema.String)),
  /** The migrations that have failed since the last one was applied. */
  failures: Schema.Array(
    Schema.Struct({
      hash: Schema.Natural,
      position: Schema.Natural,
      name: Schema.NullOr(Schema.String),
      error: Schema.String
    })
  ),
  /** The last applied entry had only a part of a new database's list. Absent if not. */
  isPartial: Schema.optionalKey(Schema.Boolean),
  /** An imported state has had this many migrations elsewhere. Their entries only record their hashes. */
  imported: Schema.optionalKey(Schema.Natural)
})
export type MigrationHistory = typeof MigrationHistory.Type

/** The Schema of `OnDisk.Engine`. */
export const Engine = Schema.Struct({ name: Schema.String, runtime: Schema.String })

/** What operators have paused in a schedule: everything, or the commands and jobs with these names. */
export const Paused = Schema.Union([Schema.Literal("All"), Schema.Array(Schema.String)])
export type Paused = typeof Paused.Type

/** One state machine in a snapshot. Its bytes are the sessions, the schedule, and then the state. */
export const Section = Schema.Struct({
  name: Schema.String,
  version: Schema.Natural,
  /** The index of the entry with which that version began. Absent for version 0. */
  upgradeIndex: Schema.optionalKey(LogIndex),
  migrations: Schema.optionalKey(MigrationHistory),
  /** The index of the entry that has applied the last migration. */
  migrationIndex: Schema.optionalKey(LogIndex),
  /** Whether the alarm of its quota is raised. Absent if not. */
  isFull: Schema.optionalKey(Schema.Boolean),
  paused: Schema.optionalKey(Paused),
  /** The scheduled items by state, for tools that do not load the snapshot. Absent if there are none. */
  itemCounts: Schema.optionalKey(
    Schema.Struct({ Pending: Schema.Natural, Failed: Schema.Natural, Cron: Schema.Natural })
  ),
  /** The hash of that version's Schemas, so that a backup is not read with different ones. Absent for an imported state. */
  signatureHash: Schema.optionalKey(Schema.Natural),
  /** Only for a state on disk. */
  stateName: Schema.optionalKey(StateName),
  /** Only for a state on disk: the engine that the log has named last (see `machines/database/ReplayCheck`). */
  engine: Schema.optionalKey(Engine),
  /** The index of the entry with which that engine replaced a different one. */
  engineChangeIndex: Schema.optionalKey(LogIndex),
  /** A hash of the replays whose results were not the leader's. Absent if there was none. */
  differences: Schema.optionalKey(Schema.Natural),
  /** The totals of a schedule whose items are rows of the state, so that a start need not count them. Absent if it is empty. */
  scheduleRows: Schema.optionalKey(
    Schema.Array(
      Schema.Struct({
        state: Schema.Literals(["Pending", "Failed", "Cron"]),
        kind: Schema.Literals(["Command", "Job"]),
        name: Schema.String,
        count: Schema.Natural,
        bytes: Schema.Natural
      })
    )
  ),
  /**
   * The idempotency keys; absent if there are none. `usedBytes` counts towards their quota. They are the last `savedBytes` of
   * `sessionBytes`, unless they are rows of the state.
   */
  keys: Schema.optionalKey(Schema.Struct({ usedBytes: Schema.Natural, savedBytes: Schema.Natural })),
  sessionBytes: Schema.Natural,
  scheduleBytes: Schema.Natural
})
export type Section = typeof Section.Type

/** The section of a mark, whose machine has its sessions and schedule in its files. */
export const withoutTables = (section: Section): Section => ({
  ...section,
  sessionBytes: 0,
  scheduleBytes: 0
})

/** A state machine, and the index of the entry that has removed it. */
export const RemovedMachine = Schema.Struct({ name: Schema.String, index: LogIndex })
export type RemovedMachine = typeof RemovedMachine.Type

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
  /** The state machines in the order of their bytes (see `machines/model/Sections`). One that has had no entry is absent. */
  machines: Schema.optionalKey(Schema.Array(Section)),
  /** The machines that were removed, so that none is created again. */
  removed: Schema.optionalKey(Schema.Array(RemovedMachine)),
  /**
   * Only for a mark: a snapshot whose last section is empty, because that machine's files are durable at least up to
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
