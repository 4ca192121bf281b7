/**
 * The schema of the report that `Inspect` makes of a node's data directory. Scripts read it as JSON, so its
 * form should not change.
 *
 * A segment is one file of the write-ahead log, and a _record_ is one write to it.
 */
import { NodeId, StoredIdentity } from "@effect-raft/core/Identity"
import { SnapshotMeta, Term } from "@effect-raft/core/LogEntry"
import { StoreOwner } from "@effect-raft/core/RaftStorage"
import { LogIndex } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"

/** Consecutive entries of one term. */
const EntryRange = Schema.Struct({
  term: Term,
  firstIndex: LogIndex.LogIndex,
  lastIndex: LogIndex.LogIndex
})
export type EntryRange = typeof EntryRange.Type

/** What a segment of the log contains. */
const SegmentReport = Schema.Struct({
  name: Schema.String,
  fileBytes: Schema.Natural,
  /** The offset at which the last complete record ends. In an empty segment, it is the size of the header. */
  usedBytes: Schema.Natural,
  /**
   * The number of complete records. It leaves out the opening, which holds the state of the log at the start
   * of the segment, and the seal.
   */
  records: Schema.Natural,
  /** The entries in this file, including those that the log has since truncated. */
  entries: Schema.Array(EntryRange),
  /** Whether the segment ends with a seal, a record that says that the log continues in the next one. */
  isSealed: Schema.Boolean,
  /** Why the header or a complete record cannot be decoded; otherwise `null`. */
  problem: Schema.NullOr(Schema.String)
})
export type SegmentReport = typeof SegmentReport.Type

/** What the file of a snapshot contains. */
const SnapshotReport = Schema.Struct({
  name: Schema.String,
  fileBytes: Schema.Natural,
  /** `null` if the header cannot be read. */
  meta: Schema.NullOr(SnapshotMeta),
  /** The size of the snapshot's contents; `null` if the file has a problem. */
  sizeBytes: Schema.NullOr(Schema.Natural),
  /** An error in this file; `null` if all checksums match. */
  problem: Schema.NullOr(Schema.String)
})
export type SnapshotReport = typeof SnapshotReport.Type

/** An unfinished snapshot. It will be continued or removed. */
const PartReport = Schema.Struct({
  name: Schema.String,
  fileBytes: Schema.Natural,
  meta: Schema.NullOr(SnapshotMeta),
  /** How many bytes of the contents are in complete chunks. */
  wholeBytes: Schema.Natural
})
export type PartReport = typeof PartReport.Type

/** What a node does when it starts on the directory. */
const Verdict = Schema.TaggedUnion({
  /** It creates a new store. */
  Empty: {},
  /** It starts. */
  Sound: {},
  /** It removes an incomplete write, on which no acknowledged write depends, and starts. */
  TornTail: { file: Schema.String, offset: Schema.Natural, bytes: Schema.Natural },
  /**
   * It does not start, because bytes are missing or have changed, or its start check has rejected its
   * snapshot.
   */
  Damaged: {
    file: Schema.String,
    offset: Schema.Natural,
    detail: Schema.String,
    advice: Schema.String
  },
  /** It does not start, because a file has another format version. */
  UnsupportedFormat: { file: Schema.String, found: Schema.Natural, supported: Schema.Natural }
})
export type Verdict = typeof Verdict.Type

/**
 * What the directory of a node contains.
 *
 * @since 0.1.0
 * @category models
 */
export const InspectionReport = Schema.Struct({
  directory: Schema.String,
  /** The last process that opened it, as text; `null` if unknown. */
  lastOpenedBy: Schema.NullOr(Schema.String),
  /** The node, group and cluster that the store belongs to; `null` if no readable file names them. */
  owner: Schema.NullOr(StoreOwner),
  /**
   * The ids of the store and of its cluster, and the cluster's bootstrap members; `null` if they cannot be
   * read, or are missing.
   */
  ids: Schema.NullOr(StoredIdentity),
  /**
   * The names of the state machines with which the node has run. The newest snapshot says which of them were
   * removed.
   */
  machines: Schema.Array(Schema.String),
  /** The state of the whole log; `null` if it cannot be read. */
  log: Schema.NullOr(
    Schema.Struct({
      currentTerm: Term,
      votedFor: Schema.NullOr(NodeId),
      base: Schema.Struct({ index: LogIndex.LogIndex, term: Term }),
      lastIndex: LogIndex.LogIndex,
      entries: Schema.Array(EntryRange)
    })
  ),
  segments: Schema.Array(SegmentReport),
  /** Ordered from oldest to newest. */
  snapshots: Schema.Array(SnapshotReport),
  /** Unfinished snapshots. */
  parts: Schema.Array(PartReport),
  /**
   * The compacted segments that are kept for peers. They are not checked, because the node does not need
   * them.
   */
  retainedFiles: Schema.Array(Schema.String),
  /**
   * The files of a database. They are only listed. If a node in this process had one of them locked, opening
   * and closing it here would release that lock.
   */
  stateFiles: Schema.Array(Schema.String),
  /** What a node does when it starts on the directory. */
  verdict: Verdict
})
export type InspectionReport = typeof InspectionReport.Type
