/**
 * The _tail_ is a buffer of the latest entries that a node has applied, from which the `Uploader` makes its
 * segments, the objects in which the log is archived. It also collects the digests (hashes of the state
 * machines' states) that a majority has confirmed. The node feeds it through the `on…` callbacks, which the
 * `Archiver` attaches.
 *
 * The uploader cannot rely on the node's own log, because a busy node compacts that several times a second,
 * and never waits for the archive. So the tail keeps references to the log's blocks, up to a size limit. If
 * it drops entries before they are uploaded, the archive gets a gap.
 *
 * Followers keep a tail too, because a new leader must upload what the previous one has not archived.
 */
import type { EntryBlock, LogEntry as Entry, SnapshotMeta } from "@effect-raft/core/LogEntry"
import { Envelope, Kind, LogEntry, LogIndex, RaftLog } from "@effect-raft/core/unstable"
import * as Latch from "effect/Latch"
import * as Forks from "../Forks.ts"
import { type BackupName, unknownHash } from "../Keys.ts"
import { describeEntry, type Segment } from "../Segment.ts"

/** The node's current log and its newest snapshot. */
interface Source {
  readonly log: () => RaftLog.RaftLog
  readonly snapshot: () => SnapshotMeta | undefined
}

/** Roughly how much heap a block takes in addition to the bytes of its entries. */
const blockOverheadBytes = 256
/** The tail never learns which digests have been uploaded, so it forgets the oldest beyond this number. */
const maxDigests = 1000

/** `index + 1`, as a `LogIndex`. */
const indexAfter = (index: number) => LogIndex.plus(LogIndex.zero, index + 1)

/**
 * Whether an entry counts as a _write_, which must be archived promptly. The others change no data: the no-op
 * of an election, a comparison of the members' states, and the opening, renewal or closing of a session.
 */
const isWrite = ({ kind, payload }: Entry): boolean => {
  if (kind === Kind.Session) return Envelope.readSessionTag(payload) === "Command"
  return kind !== "NoOp" && kind !== Kind.Check
}

export class Tail {
  /** The buffered entries. They end with the last applied entry. */
  private log = RaftLog.empty()
  private readonly maxBytes: number
  private readonly source: Source
  /**
   * The node's newest snapshot at the time when the tail last had to start afresh (see `onApplied`). It tells
   * the timestamp of one entry, which the log itself may lack.
   */
  private startSnapshot: SnapshotMeta | undefined
  /** The latest `maxDigests` confirmations of digests, oldest first. */
  digests: Segment["digests"] = []
  /** The last index at which a member was _outvoted_, that is, found to have a wrong state; or 0. */
  outvotedIndex = 0
  /** Opens when entries are added, or a member is outvoted. The `Uploader` closes it and waits for it. */
  readonly grown = Latch.makeUnsafe(false)

  constructor(maxBytes: number, source: Source) {
    this.maxBytes = maxBytes
    this.source = source
  }

  /** The index of the last applied entry. */
  get lastIndex(): number {
    return this.log.lastIndex
  }

  /** Takes the newly applied entries from the node's log, and drops old ones to stay within `maxBytes`. */
  readonly onApplied = (nodeLog: RaftLog.RaftLog, appliedIndex: LogIndex.LogIndex): void => {
    // If the node's log begins after the end of the tail, the node has restored its state from a snapshot.
    // The entries in between are gone, so the tail starts afresh.
    if (this.log.lastIndex < nodeLog.base.index) {
      this.log = RaftLog.empty(nodeLog.base)
      this.startSnapshot = this.source.snapshot()
    }
    for (const block of RaftLog.blocksBetween(nodeLog, indexAfter(this.log.lastIndex), appliedIndex))
      this.log = RaftLog.append(this.log, block)
    // Drop a quarter of the blocks at a time, because each compaction copies the list of blocks.
    while (this.sizeBytes() > this.maxBytes) {
      const lastDropped = this.log.blocks[Math.floor(this.log.blockCount / 4)]!
      this.log = RaftLog.compactTo(this.log, LogEntry.lastIndex(lastDropped))
    }
    this.grown.openUnsafe()
  }

  readonly onConfirmed = (digests: Segment["digests"][number]): void => {
    this.digests = [...this.digests, digests].slice(-maxDigests)
  }

  readonly onOutvoted = (index: number): void => {
    this.outvotedIndex = Math.max(this.outvotedIndex, index)
    this.grown.openUnsafe()
  }

  /** Whether all applied entries after `index` can still be read, from the tail or from the node's log. */
  reaches(index: number): boolean {
    return this.chooseLog(index).base.index <= index
  }

  /**
   * The applied entries after `index`: as many as fit into `maxBytes`, but at least one if there is any. Call
   * it only if `reaches(index)`.
   */
  read(index: number, maxBytes: number): ReadonlyArray<EntryBlock> {
    return RaftLog.blocksFrom(this.chooseLog(index), indexAfter(index), {
      maxBytes,
      // The node's log may go on with entries that are not applied yet.
      maxEntries: this.lastIndex - index
    })
  }

  /** The timestamp of the first applied write after `index`, among the entries that can still be read. */
  findWriteMillis(index: number): number | undefined {
    // If neither log reaches back to `index`, this chooses the one that comes closer.
    const log = this.chooseLog(Math.max(index, this.source.log().base.index))
    const startIndex = Math.max(index, log.base.index)
    for (let previousIndex = startIndex; previousIndex < this.lastIndex; previousIndex++) {
      const entry = RaftLog.entryAt(log, indexAfter(previousIndex))
      if (isWrite(entry)) return entry.timestampMillis
    }
    return undefined
  }

  /** The hash of the applied entry at `index`, or `unknownHash` if that entry cannot be read. */
  findHash(index: number): string {
    return this.describeEntryAt(index)?.lastHash ?? unknownHash
  }

  /**
   * Whether the last entry of an archived object is certainly from a different log than this node's. If the
   * node's own entry at that index cannot be read, the last entry of `startSnapshot` takes its place, so that
   * at least the times can be compared.
   */
  contradicts(archived: BackupName): boolean {
    const own = this.describeEntryAt(archived.lastIndex) ?? this.describeStartSnapshot()
    return own !== undefined && Forks.contradicts(own, archived)
  }

  /** The index, time and hash of the applied entry at `index`, if it can still be read. */
  private describeEntryAt(index: number): BackupName | undefined {
    if (index > this.lastIndex || !this.reaches(index - 1)) return undefined
    // With a limit of one byte, `read` returns exactly one entry.
    return describeEntry(this.read(index - 1, 1), index)
  }

  private describeStartSnapshot(): BackupName | undefined {
    if (this.startSnapshot === undefined) return undefined
    const { lastIndex, lastTimestampMillis } = this.startSnapshot
    return { lastIndex, lastMillis: Math.floor(lastTimestampMillis), lastHash: unknownHash }
  }

  private sizeBytes(): number {
    const { blockCount, blockEnds } = this.log
    return (blockEnds[blockCount - 1] ?? 0) + blockCount * blockOverheadBytes
  }

  /**
   * The log from which to read the entries after `index`. That is the tail's own, unless only the node's log
   * still has them all. A node with a large state may keep a log that reaches further back than the tail.
   */
  private chooseLog(index: number): RaftLog.RaftLog {
    const isOnlyInNodeLog = index < this.log.base.index && this.source.log().base.index <= index
    return isOnlyInNodeLog ? this.source.log() : this.log
  }
}
