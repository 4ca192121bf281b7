/**
 * A watch of a client, as its node serves it: entries, if they are requested or changes are missing, and then
 * changes.
 *
 * It has no queue. An item is made when the client can receive it.
 */
import type { Cursor } from "@effect-raft/core/StateMachine"
import type { Journal } from "../store/Journal.ts"
import type { Bounds } from "../store/KeyRange.ts"
import { ChangeReader } from "./ChangeReader.ts"
import { type ListedNode, Listing } from "./Listing.ts"
import * as WatchCodec from "./WatchCodec.ts"

/** The node of a watch. Store and journal are replaced when a snapshot is restored. */
export interface WatchedNode extends ListedNode {
  readonly journal: Journal
  readonly oldestState: number
  /**
   * The revision up to which the state shows that a range has not changed after `revision`, or `undefined`.
   */
  readonly unchangedUpTo: (range: Bounds, revision: number) => number | undefined
  /** Calls `onReady` when the node has applied the revision after which the watch begins. */
  readonly awaitBeginning: (watch: Watch) => void
  readonly remove: (watch: Watch) => void
}

export class Watch implements Cursor<Uint8Array> {
  readonly request: WatchCodec.WatchRequest
  readonly onReady: () => void
  private readonly node: WatchedNode
  private reader: ChangeReader
  private listing: Listing | undefined
  /** Whether entries come next. */
  private needsEntries: boolean
  /**
   * Whether the client learns of progress if there is no change: at the beginning, and when the node asks
   * again.
   */
  private reportsProgress = true
  /** Whether it begins before the compacted revision. A later compaction does not end it. */
  private isTooOld: boolean
  private hasEnded = false

  constructor(node: WatchedNode, request: WatchCodec.WatchRequest, onReady: () => void) {
    this.node = node
    this.request = request
    this.onReady = onReady
    this.reader = new ChangeReader(request.range, node.journal, request.after)
    this.needsEntries = request.entries === "First" || request.entries === "Exact"
    // No write has the revision 1, which is the entry of the first leader.
    this.isTooOld = !this.needsEntries && Math.max(request.after, 1) < node.store.compactedRevision - 1
  }

  get range(): Bounds {
    return this.request.range
  }

  next(): Uint8Array | undefined {
    if (this.hasEnded) return undefined
    if (this.isTooOld) return this.onCompacted()
    if (this.needsEntries && !this.beginListing()) return undefined
    return this.listing === undefined ? this.nextChanges() : this.nextEntries(this.listing)
  }

  private beginListing(): boolean {
    const { journal, store } = this.node
    const { after, entries } = this.request
    if (store.current.revision < after && journal.reaches(after)) {
      this.node.awaitBeginning(this)
      return false
    }
    const revision = entries === "Exact" ? after : store.current.revision
    this.needsEntries = false
    this.listing = new Listing(this.node, this.range, revision)
    this.reader = new ChangeReader(this.range, journal, revision)
    return true
  }

  private nextEntries(listing: Listing): Uint8Array | undefined {
    const item = listing.next()
    if (item === undefined || listing.isDone) this.listing = undefined
    return item ?? this.onCompacted()
  }

  private nextChanges(): Uint8Array | undefined {
    const found = this.reader.read()
    switch (found) {
      case "None":
        return this.nextProgress()
      case "Searching":
        this.onReady()
        return undefined
      case "Compacted":
        return this.skipMissingHistory()
      default:
        this.reportsProgress = false
        return WatchCodec.encodeChanges(found.revision, found.changes, this.request.previous, found.hasMore)
    }
  }

  /** The history no longer has what comes next, which does no harm if none of it concerned this range. */
  private skipMissingHistory(): Uint8Array | undefined {
    const { journal, store } = this.node
    const revision = this.node.unchangedUpTo(this.range, this.reader.revision)
    if (revision === undefined) return this.onCompacted()
    if (revision < store.current.revision) {
      this.reader = new ChangeReader(this.range, journal, revision)
      return this.nextChanges()
    }
    this.reader.skipToEnd()
    return this.nextProgress()
  }

  /** The node does not have what comes next. */
  private onCompacted(): Uint8Array | undefined {
    const { journal, oldestState, store } = this.node
    const { entries } = this.request
    this.isTooOld = false
    this.hasEnded = entries === "None" || entries === "Exact"
    if (this.hasEnded)
      return WatchCodec.encodeCompacted(
        entries === "None" ? Math.max(journal.oldest, store.compactedRevision - 1) : oldestState
      )
    this.needsEntries = true
    return this.next()
  }

  /** Says that there is no change up to the current revision. */
  private nextProgress(): Uint8Array | undefined {
    const { revision } = this.node.store.current
    if (!this.reportsProgress || revision <= this.reader.revision) {
      this.reportsProgress = true
      return undefined
    }
    this.reportsProgress = false
    this.reader.revision = revision
    return WatchCodec.encodeChanges(revision, [], false)
  }

  /** A key in the range was changed. */
  note(revision: number): void {
    this.reader.note(revision)
    this.onReady()
  }

  /** Keys in the range may be among the last change and the further ones of its revision. */
  search(revision: number): void {
    this.reader.searchLater(revision)
    this.onReady()
  }

  /**
   * Another quarter of the history was written, which began at the revision `recent`. A client that is behind
   * that gets a progress notice.
   */
  onQuarter(recent: number): void {
    this.listing?.onQuarter()
    this.notifyIfBefore(recent)
  }

  /** Sends a progress notice to a client that does not know this revision. */
  notifyIfBefore(revision: number): void {
    if (this.reader.revision >= revision) return
    this.reportsProgress = true
    this.onReady()
  }

  /** The state was restored from a snapshot. `before` is the revision of the previous state. */
  onRestored(before: number): void {
    const { isAtEnd, revision } = this.reader
    const after = isAtEnd ? Math.max(revision, before) : revision
    this.reader = new ChangeReader(this.range, this.node.journal, after)
    this.onReady()
  }

  close(): void {
    this.listing?.close()
    this.node.remove(this)
  }
}
