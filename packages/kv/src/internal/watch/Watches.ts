/**
 * The watches of a node, and the journal from which they read changes.
 *
 * With each change, the watches whose range has the key are looked up, and note it.
 */
import * as RangeRead from "../machine/RangeRead.ts"
import { maxScannedKeys } from "../machine/RangeRequest.ts"
import { Journal } from "../store/Journal.ts"
import type { Bounds } from "../store/KeyRange.ts"
import * as KvKey from "../store/KvKey.ts"
import type { KvStore } from "../store/KvStore.ts"
import { PastRecords } from "../store/PastRecords.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { ReadableRecords } from "../store/Records.ts"
import { Watch, type WatchedNode } from "./Watch.ts"
import type { WatchRequest } from "./WatchCodec.ts"
import { WatchIndex } from "./WatchIndex.ts"

/**
 * The keys of one revision whose watches are looked up. With more, the cost would be their number times that
 * of the watches, all within one command. So the watches search the rest themselves, in their own time
 * slices.
 */
const maxLookups = 128

/**
 * A snapshot follows each 2 MiB of log, so notices for more watches than this would cost more than the
 * writes.
 */
const maxNotifiedOfSnapshot = 2048

export class Watches implements WatchedNode {
  store: KvStore
  journal: Journal
  forks = 0
  private readonly historyBytes: number
  private readonly watches = new Set<Watch>()
  private readonly index = new WatchIndex<Watch>()
  /** Watches that begin at a revision that the node has not applied yet. */
  private readonly waiting = new Set<Watch>()

  /** Keeps at most `historyBytes` of changes. */
  constructor(store: KvStore, historyBytes: number) {
    this.historyBytes = historyBytes
    this.store = store
    this.journal = this.follow(store)
  }

  /** The number of open watches. */
  get size(): number {
    return this.watches.size
  }

  /** The first revision whose state can be read. */
  get oldestState(): number {
    return Math.max(this.journal.oldestState, this.store.compactedRevision)
  }

  open(request: WatchRequest, onReady: () => void): Watch {
    const watch = new Watch(this, request, onReady)
    this.watches.add(watch)
    this.index.add(watch)
    return watch
  }

  /**
   * The records of a range at a revision, for reads before the next write; else the first revision at which
   * the node has them.
   */
  recordsAt(range: Bounds, revision: number): ReadableRecords | number {
    const { journal, oldestState, store } = this
    if (revision === store.current.revision) return store.current
    return revision >= oldestState && revision < store.current.revision && journal.reaches(revision)
      ? PastRecords.at(store.current, journal, range, revision)
      : oldestState
  }

  /**
   * The revision up to which a range has not changed after `revision`: the current one, or the oldest one in
   * the history. `undefined` if it may have changed before that, or has too many keys to look at.
   */
  unchangedUpTo(range: Bounds, revision: number): number | undefined {
    const { journal, oldestState, store } = this
    if (journal.isLost(revision) || store.deletions.mayHaveAfter(range, revision)) return undefined
    if (hasNoWriteAfter(store.current, range, revision)) return store.current.revision
    const past = oldestState > revision ? this.recordsAt(range, oldestState) : oldestState
    return typeof past !== "number" && hasNoWriteAfter(past, range, revision) ? oldestState : undefined
  }

  awaitBeginning(watch: Watch): void {
    this.waiting.add(watch)
  }

  remove(watch: Watch): void {
    this.watches.delete(watch)
    this.index.delete(watch)
    this.waiting.delete(watch)
  }

  /**
   * After a restart, the history begins at the last snapshot. A client that knows its revision can always
   * resume then.
   */
  snapshotTaken(): void {
    if (this.watches.size > maxNotifiedOfSnapshot) return
    for (const watch of this.watches) watch.notifyIfBefore(this.store.current.revision)
  }

  /** The state was restored from a snapshot at this index of the log. */
  restored(store: KvStore, index: number): void {
    const { revision } = this.store.current
    this.store = store
    this.journal = this.follow(store, index)
    for (const watch of this.watches) watch.onRestored(revision)
  }

  /** Adds the changes of `store` to a new journal. */
  private follow(store: KvStore, index?: number): Journal {
    const journal = new Journal(this.historyBytes, store.current.revision, index)
    let [lastRevision, changes] = [0, 0]
    let quarter = { writtenBytes: 0, revision: store.current.revision }
    store.onChange = (key, revision, record, previous) => {
      journal.add(revision, record, previous)
      if (this.watches.size === 0) return
      changes = revision === lastRevision ? changes + 1 : 1
      lastRevision = revision
      if (changes <= maxLookups) this.index.forEach(key, (watch) => watch.note(revision))
      else if (changes === maxLookups + 1) for (const watch of this.watches) watch.search(revision)
      if (this.waiting.size > 0) this.wake(revision)
      if (journal.writtenBytes - quarter.writtenBytes < this.historyBytes / 4) return
      // So every client knows a revision in the newer half of the history, from which it can resume at any
      // node.
      for (const watch of this.watches) watch.onQuarter(quarter.revision)
      quarter = { writtenBytes: journal.writtenBytes, revision }
    }
    return journal
  }

  private wake(revision: number): void {
    for (const watch of this.waiting) {
      if (watch.request.after > revision) continue
      this.waiting.delete(watch)
      watch.onReady()
    }
  }
}

const hasNoWriteAfter = (records: ReadableRecords, range: Bounds, revision: number): boolean => {
  let scanned = 0
  for (const key of RangeRead.keysOf(records, range)) {
    scanned += KvKey.weigh(key)
    if (scanned > maxScannedKeys || RecordFormat.numberIn(records.bytesOf(key)!, "revision") > revision)
      return false
  }
  return true
}
