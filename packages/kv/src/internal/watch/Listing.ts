/**
 * Lists the entries that a range has at one revision, for a `Watch` that begins with them. They are sent as
 * items of limited size, and writes can happen between two items.
 *
 * Most ranges fit into one item, which is read from the current records. For a larger range, the listing
 * takes a fork of the records (a view that later writes do not change). A listing that has no fork, for
 * example because it was asked for an older revision, reconstructs the records from the journal of recent
 * changes. If the journal no longer reaches the revision, the listing cannot be completed.
 */
import { Overloaded } from "@effect-raft/core/RaftError"
import type { Bounds } from "../store/KeyRange.ts"
import type { KvStore } from "../store/KvStore.ts"
import { Unreadable } from "../store/PastRecords.ts"
import type { ReadableRecords, Records } from "../store/Records.ts"
import * as WatchCodec from "./WatchCodec.ts"

/** An item is full once its records have reached this size. */
const maxItemBytes = 64 * 1024

/**
 * A listing loses its fork if its client reads no item while more than this many quarters of the journal's
 * capacity are written.
 */
const maxIdleQuarters = 8

/**
 * The most listings of one node that may have a fork at once. Each fork can keep all records in memory that
 * have been replaced since it was taken.
 */
export const maxForks = 64

/** What a listing needs from its node. */
export interface ListedNode {
  readonly store: KvStore
  /** The records of a range at a revision. */
  readonly recordsAt: (range: Bounds, revision: number) => ReadableRecords | Unreadable
  /** The number of listings that have a fork. */
  forks: number
}

export class Listing {
  readonly revision: number
  /** Whether `next` has returned the last item. */
  isDone = false
  private readonly node: ListedNode
  /** The part of the range that has not been listed yet. */
  private remaining: Bounds
  private fork: Records | undefined
  /** Releases `fork`. It remembers the store that was forked, because a restore replaces `node.store`. */
  private endFork: (() => void) | undefined
  /** The number of calls of `onQuarter` since the last item. */
  private idleQuarters = 0

  constructor(node: ListedNode, range: Bounds, revision: number) {
    this.node = node
    this.remaining = range
    this.revision = revision
  }

  /**
   * Returns the next encoded item, or `undefined` if the node no longer has the records of the revision.
   * Throws `Overloaded` if the listing needs a fork and the node already has `maxForks`.
   */
  next(): Uint8Array | undefined {
    const records = this.fork ?? this.node.recordsAt(this.remaining, this.revision)
    if (records instanceof Unreadable) return undefined
    this.idleQuarters = 0
    const found: Array<Uint8Array> = []
    let bytes = 0
    let lastKey = ""
    for (const key of records.keys.within(this.remaining)) {
      if (bytes >= maxItemBytes) {
        // The next item continues with the first key after `lastKey`.
        this.remaining = { from: `${lastKey}\0`, to: this.remaining.to }
        const item = WatchCodec.encodeEntries(this.revision, found, false)
        // The current records may have changed by the time of the next item.
        if (records === this.node.store.current) this.takeFork()
        return item
      }
      const record = records.bytesOf(key)!
      found.push(record)
      bytes += record.byteLength
      lastKey = key
    }
    this.close()
    this.isDone = true
    return WatchCodec.encodeEntries(this.revision, found, true)
  }

  private takeFork(): void {
    const { node } = this
    if (node.forks === maxForks)
      throw new Overloaded({ bound: "the number of large ranges that a node lists at once", limit: maxForks })
    const { store } = node
    const fork = store.fork()
    node.forks += 1
    this.fork = fork
    this.endFork = () => {
      node.forks -= 1
      store.endFork(fork)
    }
  }

  /**
   * Called each time a quarter of the journal's capacity has been written. The memory that only the fork
   * still needs grows with the writes, so a client that has stopped reading must not keep its fork forever.
   */
  onQuarter(): void {
    this.idleQuarters += 1
    if (this.idleQuarters > maxIdleQuarters) this.close()
  }

  /** Releases the fork, if there is one. A later `next` must then get the records from the node again. */
  close(): void {
    this.endFork?.()
    this.endFork = undefined
    this.fork = undefined
  }
}
