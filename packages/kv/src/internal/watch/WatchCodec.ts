/**
 * The request with which a client opens a watch, and the binary form of the _items_ that the node sends back.
 * `Watch` produces the items, and `WatchStreams` and `LocalWatch` decode them.
 *
 * An item consists of one byte for its kind, a revision (float64), and records. A _record_ is an entry in the
 * form of bytes (`RecordFormat`). The kinds are:
 *
 * - 0, changes: the changes of that revision. Each consists of the new record, a byte that is 1 if the
 *   previous record follows, and then that record. A deletion is a record with version 0.
 * - 1, entries: some of the records that the range has at that revision, in key order. More entries follow.
 * - 2, last entries: like 1, but no more entries follow.
 * - 3, compacted: the node does not have what the client needs next. The revision is the lowest `after` that
 *   it could have served, and there are no records.
 * - 4, part of the changes: like 0, but more changes of the same revision follow. The last part has kind 0.
 */
import { ByteSlab } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"
import { Range } from "../machine/RangeRequest.ts"
import type { Entry } from "../store/Entry.ts"
import { reject } from "../store/Invalid.ts"
import type { Change as RawChange } from "../store/JournalPage.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { Change, Changes } from "../Changes.ts"

/**
 * Whether the node sends all entries of the range before it sends changes:
 *
 * - "None": never. If the node does not have all changes since the revision `after`, the watch ends.
 * - "IfCompacted": only if the node does not have all changes since `after`.
 * - "First": always, at a revision that is `after` or later.
 * - "Exact": always, at exactly the revision `after`. If the node does not have that state, the watch ends.
 */
const EntriesBefore = Schema.Literals(["None", "IfCompacted", "First", "Exact"])

/** Requests the changes of a range after a revision. */
export const WatchRequest = Schema.Struct({
  range: Range,
  after: Schema.Natural,
  entries: EntriesBefore,
  /** Whether each change also carries the record that it replaced. */
  previous: Schema.Boolean
})
export type WatchRequest = typeof WatchRequest.Type

/** A decoded item. */
export type Item =
  | Changes
  | {
      readonly _tag: "Entries"
      readonly revision: number
      readonly entries: ReadonlyArray<Entry>
      readonly isLast: boolean
    }
  | { readonly _tag: "Compacted"; readonly oldest: number }

/** The kind is at offset 0, and the revision takes the rest of the header. */
const revisionOffset = 1
const headerBytes = 9
const kinds = { changes: 0, entries: 1, lastEntries: 2, compacted: 3, part: 4 }
const hasPrevious = new Uint8Array([1])
const hasNoPrevious = new Uint8Array([0])

/**
 * Items are cut from shared buffers of this size. The buffers are small, because a watcher in this process
 * gets its values as views of them, and each value that it keeps holds a whole buffer in memory.
 */
const slab = new ByteSlab(8 * 1024)

const encodeItem = (kind: number, revision: number, pieces: ReadonlyArray<Uint8Array>): Uint8Array => {
  const size = pieces.reduce((total, piece) => total + piece.byteLength, headerBytes)
  const bytes = slab.take(size)
  bytes[0] = kind
  RecordFormat.write(bytes, revisionOffset, revision)
  let filled = headerBytes
  for (const piece of pieces) {
    bytes.set(piece, filled)
    filled += piece.byteLength
  }
  return bytes
}

/**
 * Encodes the changes of a revision, or a part of them if `hasMore` is set. An empty list makes a progress
 * notice, which says that the range has not changed up to `revision`.
 */
export const encodeChanges = (
  revision: number,
  changes: ReadonlyArray<RawChange>,
  withPrevious: boolean,
  hasMore = false
): Uint8Array =>
  encodeItem(
    hasMore ? kinds.part : kinds.changes,
    revision,
    changes.flatMap(({ previous, record }) =>
      withPrevious && previous !== undefined ? [record, hasPrevious, previous] : [record, hasNoPrevious]
    )
  )

export const encodeEntries = (
  revision: number,
  records: ReadonlyArray<Uint8Array>,
  isLast: boolean
): Uint8Array => encodeItem(isLast ? kinds.lastEntries : kinds.entries, revision, records)

export const encodeCompacted = (oldest: number): Uint8Array => encodeItem(kinds.compacted, oldest, [])

/** Whether an item says that the node lacks the requested history. */
export const isCompacted = (bytes: Uint8Array): boolean => bytes[0] === kinds.compacted

/**
 * Returns a decoder for the items of one subscription. If the changes of a revision come in parts, it returns
 * `undefined` for each part but the last, and then all changes together.
 */
export const decoder = (): ((bytes: Uint8Array) => Item | undefined) => {
  /** The changes of the parts that have arrived so far, until their revision is complete. */
  let pendingParts: Array<ReadonlyArray<Change>> = []
  return (bytes) => {
    if (bytes[0] === kinds.part) {
      pendingParts.push(changesIn(new Reader(bytes)))
      return undefined
    }
    const item = decode(bytes)
    if (pendingParts.length === 0) return item
    const earlierParts = pendingParts
    pendingParts = []
    // Any other item means that the node has lost the rest of the revision, and ends the watch or starts over
    // with the entries. The incomplete revision is dropped.
    if (item._tag !== "Changes") return item
    return { _tag: "Changes", revision: item.revision, changes: [...earlierParts, item.changes].flat() }
  }
}

/**
 * Decodes one item. The values in the result are views of `bytes`. Throws a `SchemaError` for an unknown
 * kind, and for a part of a revision, which only `decoder` handles.
 */
export const decode = (bytes: Uint8Array): Item => {
  const revision = RecordFormat.read(bytes, revisionOffset)
  switch (bytes[0]) {
    case kinds.changes:
      return { _tag: "Changes", revision, changes: changesIn(new Reader(bytes)) }
    case kinds.entries:
    case kinds.lastEntries:
      return {
        _tag: "Entries",
        revision,
        entries: entriesIn(new Reader(bytes)),
        isLast: bytes[0] === kinds.lastEntries
      }
    case kinds.compacted:
      return { _tag: "Compacted", oldest: revision }
    default:
      return reject(`invalid kind ${bytes[0]} of a watch item`)
  }
}

/** Reads the contents of an item from front to back, beginning after its header. */
class Reader {
  private readonly bytes: Uint8Array
  private readonly view: DataView
  private at = headerBytes

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  }

  get hasMore(): boolean {
    return this.at < this.bytes.byteLength
  }

  byte(): number {
    const byte = this.bytes[this.at]!
    this.at += 1
    return byte
  }

  entry(): Entry {
    const { at, bytes, view } = this
    this.at += RecordFormat.lengthOf(view, at)
    return RecordFormat.entryOf(
      view,
      at,
      RecordFormat.keyOf(bytes, view, at),
      RecordFormat.valueOf(bytes, view, at)
    )
  }
}

const entriesIn = (reader: Reader): ReadonlyArray<Entry> => {
  const entries: Array<Entry> = []
  while (reader.hasMore) entries.push(reader.entry())
  return entries
}

const changesIn = (reader: Reader): ReadonlyArray<Change> => {
  const changes: Array<Change> = []
  while (reader.hasMore) {
    const entry = reader.entry()
    const isFollowedByPrevious = reader.byte() === 1
    const previousField = isFollowedByPrevious ? { previous: reader.entry() } : undefined
    const isDeletion = entry.version === 0
    changes.push(
      isDeletion
        ? { _tag: "Delete", key: entry.key, ...previousField }
        : { _tag: "Put", entry, ...previousField }
    )
  }
  return changes
}
