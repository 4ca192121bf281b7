/**
 * The request of a watch, and the binary form of the items that a node sends.
 *
 * An item has one byte for its kind, a revision (float64) and records (`RecordFormat`):
 *
 * - 0, changes: their revision. For each change, the new record, a byte that is 1 if the previous record
 *   follows, and that record.
 * - 1, entries: the state's revision, and records in key order. More items with entries follow.
 * - 2, last entries: like 1, but no more entries follow.
 * - 3, compacted: the first revision after which the node has all changes, and no records.
 * - 4, part of the changes: like 0, but more items with changes of this revision follow.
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
 * The entries before the changes:
 *
 * - "None": there are none. If the node does not have all changes after `after`, the watch ends.
 * - "IfCompacted": all entries, if the node does not have all changes after `after`.
 * - "First": all entries at a revision from `after` on.
 * - "Exact": all entries at the revision `after`. If the node does not have them, the watch ends.
 */
const EntriesBefore = Schema.Literals(["None", "IfCompacted", "First", "Exact"])

/** Requests the changes of a range after a revision. */
export const WatchRequest = Schema.Struct({
  range: Range,
  after: Schema.Natural,
  entries: EntriesBefore,
  /** Whether changes have the previous records. */
  previous: Schema.Boolean
})
export type WatchRequest = typeof WatchRequest.Type

/** What a node sends. */
export type Item =
  | Changes
  | {
      readonly _tag: "Entries"
      readonly revision: number
      readonly entries: ReadonlyArray<Entry>
      readonly isLast: boolean
    }
  | { readonly _tag: "Compacted"; readonly oldest: number }

const headerBytes = 9
const kinds = { changes: 0, entries: 1, lastEntries: 2, compacted: 3, part: 4 }
const hasPrevious = new Uint8Array([1])
const hasNoPrevious = new Uint8Array([0])

/** Small, because a value that a watcher in this process keeps is a view of it. */
const slab = new ByteSlab(8 * 1024)

const itemOf = (kind: number, revision: number, parts: ReadonlyArray<Uint8Array>): Uint8Array => {
  const bytes = slab.take(parts.reduce((total, part) => total + part.byteLength, headerBytes))
  bytes[0] = kind
  RecordFormat.write(bytes, 1, revision)
  let filled = headerBytes
  for (const part of parts) {
    bytes.set(part, filled)
    filled += part.byteLength
  }
  return bytes
}

/** Encodes changes. Without changes, it says that there are none up to `revision`. */
export const encodeChanges = (
  revision: number,
  changes: ReadonlyArray<RawChange>,
  withPrevious: boolean,
  hasMore = false
): Uint8Array =>
  itemOf(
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
): Uint8Array => itemOf(isLast ? kinds.lastEntries : kinds.entries, revision, records)

export const encodeCompacted = (oldest: number): Uint8Array => itemOf(kinds.compacted, oldest, [])

/** Whether an item says that the node lacks the requested history. */
export const isCompacted = (bytes: Uint8Array): boolean => bytes[0] === kinds.compacted

/**
 * A decoder for the items of one subscription. It joins the parts of a revision, and returns `undefined`
 * until it has all.
 */
export const decoder = (): ((bytes: Uint8Array) => Item | undefined) => {
  let parts: Array<ReadonlyArray<Change>> = []
  return (bytes) => {
    if (bytes[0] === kinds.part) return void parts.push(changesIn(new Reader(bytes)))
    const item = decode(bytes)
    if (parts.length === 0) return item
    const before = parts
    parts = []
    // Anything else means that the rest was compacted.
    return item._tag === "Changes"
      ? { _tag: "Changes", revision: item.revision, changes: [...before, item.changes].flat() }
      : item
  }
}

/** Decodes an item that is not a part. Values are views of its bytes. */
export const decode = (bytes: Uint8Array): Item => {
  const revision = RecordFormat.read(bytes, 1)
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

/** Reads the records of an item. */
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
    return this.bytes[this.at++]!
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
    const previous = reader.byte() === 1 ? { previous: reader.entry() } : undefined
    changes.push(
      entry.version === 0
        ? { _tag: "Delete", key: entry.key, ...previous }
        : { _tag: "Put", entry, ...previous }
    )
  }
  return changes
}
