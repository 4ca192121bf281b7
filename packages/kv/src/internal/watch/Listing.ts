/**
 * The entries of a range at one revision, in items of limited size.
 *
 * Most ranges need one item, which is read from the current records. A larger range takes a fork of them, as
 * a snapshot does. Without a fork, the records come from the journal while it has them.
 */
import { Overloaded } from "@effect-raft/core/RaftError"
import type { Bounds } from "../store/KeyRange.ts"
import type { KvStore } from "../store/KvStore.ts"
import type { ReadableRecords, Records } from "../store/Records.ts"
import * as WatchCodec from "./WatchCodec.ts"

const maxItemBytes = 64 * 1024

/** How many quarters of the history may be written before the next item is read. */
const maxUnread = 8

/** The most forks of a node: each can keep all records that were replaced since. */
export const maxForks = 64

/** The state of a node. */
export interface ListedNode {
  readonly store: KvStore
  /** The records of a range at a revision; a number if the node does not have them. */
  readonly recordsAt: (range: Bounds, revision: number) => ReadableRecords | number
  /** The number of listings that have a fork. */
  forks: number
}

export class Listing {
  readonly revision: number
  isDone = false
  private readonly node: ListedNode
  /** What is left of the range. */
  private range: Bounds
  private fork: Records | undefined
  private endFork: (() => void) | undefined
  /** The number of calls of `onQuarter` since the last item. */
  private unread = 0

  constructor(node: ListedNode, range: Bounds, revision: number) {
    this.node = node
    this.range = range
    this.revision = revision
  }

  /**
   * The next item; `undefined` if the node does not have the records any more. Throws `Overloaded` if there
   * are too many forks.
   */
  next(): Uint8Array | undefined {
    const records = this.fork ?? this.node.recordsAt(this.range, this.revision)
    if (typeof records === "number") return undefined
    this.unread = 0
    const found: Array<Uint8Array> = []
    let bytes = 0
    let last = ""
    for (const key of records.keys.within(this.range)) {
      if (bytes >= maxItemBytes) {
        this.range = { from: `${last}\0`, to: this.range.to }
        const item = WatchCodec.encodeEntries(this.revision, found, false)
        if (records === this.node.store.current) this.takeFork()
        return item
      }
      const record = records.bytesOf(key)!
      found.push(record)
      bytes += record.byteLength
      last = key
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
   * Another quarter of the history was written. A fork takes more and more memory, so it ends if it is not
   * read.
   */
  onQuarter(): void {
    this.unread += 1
    if (this.unread > maxUnread) this.close()
  }

  close(): void {
    this.endFork?.()
    this.endFork = undefined
    this.fork = undefined
  }
}
