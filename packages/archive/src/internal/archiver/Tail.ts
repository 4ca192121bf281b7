/**
 * The latest applied entries of a node, with their confirmed digests.
 *
 * A busy node compacts its log several times a second, and never waits for the archive. So the tail keeps
 * references to the log's blocks, up to a size. Followers keep one too, because a new leader needs what the
 * previous one has not archived.
 */
import type { EntryBlock, LogEntry as Entry, SnapshotMeta } from "@effect-raft/core/LogEntry"
import { Envelope, Kind, LogEntry, LogIndex, RaftLog } from "@effect-raft/core/unstable"
import * as Latch from "effect/Latch"
import * as Forks from "../Forks.ts"
import { type BackupName, unknownHash } from "../Keys.ts"
import { describeEntry, type Segment } from "../Segment.ts"

interface Source {
  readonly log: () => RaftLog.RaftLog
  readonly snapshot: () => SnapshotMeta | undefined
}

/** About what a block takes on the heap beside its entries. */
const blockOverheadBytes = 256
const maxDigests = 1000

const after = (index: number) => LogIndex.plus(LogIndex.zero, index + 1)

/** Elections, checks and idle sessions add entries that change no data. */
const isWrite = ({ kind, payload }: Entry): boolean =>
  kind === Kind.Session
    ? Envelope.readSessionTag(payload) === "Command"
    : kind !== "NoOp" && kind !== Kind.Check

export class Tail {
  private log = RaftLog.empty()
  private readonly maxBytes: number
  private readonly source: Source
  /** The snapshot with which the tail began. It has the timestamp of an entry that the log may lack. */
  private restored: SnapshotMeta | undefined
  digests: Segment["digests"] = []
  /** The last index at which a member was found to have a wrong state, or 0. */
  outvotedIndex = 0
  /** Opens when entries are added, or a member is outvoted. */
  readonly grown = Latch.makeUnsafe(false)

  constructor(maxBytes: number, source: Source) {
    this.maxBytes = maxBytes
    this.source = source
  }

  get lastIndex(): number {
    return this.log.lastIndex
  }

  readonly onApplied = (log: RaftLog.RaftLog, appliedIndex: LogIndex.LogIndex): void => {
    // The state was restored from a snapshot.
    if (this.log.lastIndex < log.base.index) {
      this.log = RaftLog.empty(log.base)
      this.restored = this.source.snapshot()
    }
    for (const block of RaftLog.blocksBetween(log, after(this.log.lastIndex), appliedIndex))
      this.log = RaftLog.append(this.log, block)
    // A quarter at a time, because each compaction copies the list of blocks.
    while (this.sizeBytes() > this.maxBytes)
      this.log = RaftLog.compactTo(
        this.log,
        LogEntry.lastIndex(this.log.blocks[Math.floor(this.log.blockCount / 4)]!)
      )
    this.grown.openUnsafe()
  }

  readonly onConfirmed = (digests: Segment["digests"][number]): void => {
    this.digests = [...this.digests, digests].slice(-maxDigests)
  }

  readonly onOutvoted = (index: number): void => {
    this.outvotedIndex = Math.max(this.outvotedIndex, index)
    this.grown.openUnsafe()
  }

  /** Whether all applied entries after `index` are still there. */
  reaches(index: number): boolean {
    return this.logAfter(index).base.index <= index
  }

  /**
   * The applied entries after an index that the tail reaches: up to `maxBytes`, but at least one if there is
   * any.
   */
  read(index: number, maxBytes: number): ReadonlyArray<EntryBlock> {
    return RaftLog.blocksFrom(this.logAfter(index), after(index), {
      maxBytes,
      maxEntries: this.lastIndex - index
    })
  }

  /** The timestamp of the first write after `index` that is still there. */
  findWriteMillis(index: number): number | undefined {
    const log = this.logAfter(Math.max(index, this.source.log().base.index))
    for (let before = Math.max(index, log.base.index); before < this.lastIndex; before++) {
      const entry = RaftLog.entryAt(log, after(before))
      if (isWrite(entry)) return entry.timestampMillis
    }
    return undefined
  }

  /** The hash of an applied entry, if it is still there. */
  findHash(index: number): string {
    return this.describe(index)?.lastHash ?? unknownHash
  }

  /** Whether an archived entry is certainly of another log. */
  contradicts(archived: BackupName): boolean {
    const own =
      this.describe(archived.lastIndex) ??
      (this.restored && {
        lastIndex: this.restored.lastIndex,
        lastMillis: Math.floor(this.restored.lastTimestampMillis),
        lastHash: unknownHash
      })
    return own !== undefined && Forks.contradicts(own, archived)
  }

  private describe(index: number): BackupName | undefined {
    return index <= this.lastIndex && this.reaches(index - 1)
      ? describeEntry(this.read(index - 1, 1), index)
      : undefined
  }

  private sizeBytes(): number {
    const { blockCount, blockEnds } = this.log
    return (blockEnds[blockCount - 1] ?? 0) + blockCount * blockOverheadBytes
  }

  /** The log of a node with a large state may reach further back than the tail. */
  private logAfter(index: number): RaftLog.RaftLog {
    return index < this.log.base.index && this.source.log().base.index <= index ? this.source.log() : this.log
  }
}
