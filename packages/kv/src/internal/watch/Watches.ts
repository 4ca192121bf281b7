/**
 * The watches of a node, and the journal from which they read changes.
 *
 * With each change, the watches whose range has the key are looked up, and note it.
 */
import { Journal } from "../store/Journal.ts"
import type { Bounds } from "../store/KeyRange.ts"
import type { KvStore } from "../store/KvStore.ts"
import { PastRecords } from "../store/PastRecords.ts"
import type { ReadableRecords } from "../store/Records.ts"
import { Watch, type WatchedNode } from "./Watch.ts"
import type { WatchRequest } from "./WatchCodec.ts"
import { WatchIndex } from "./WatchIndex.ts"

/**
 * The keys of one revision whose watches are looked up. With more, the cost would be their number times that of the
 * watches, all within one command. So the watches search the rest themselves, in their own time slices.
 */
const maxLookups = 128

export class Watches implements WatchedNode {
  store: KvStore
  journal: Journal
  forks = 0
  private readonly historyBytes: number
  private readonly watches = new Set<Watch>()
  private readonly index = new WatchIndex<Watch>()
  /** Watches that begin at a revision that the node has not applied yet. */
  private readonly waiting = new Set<Watch>()
  /** When the journal has dropped this change, the watches are told. */
  private middle = 0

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

  /** The records of a range at a revision, for reads before the next write; `undefined` if the node does not have them. */
  recordsAt(range: Bounds, revision: number): ReadableRecords | undefined {
    const { journal, store } = this
    if (revision === store.current.revision) return store.current
    return revision >= this.oldestState && revision < store.current.revision && journal.reaches(revision)
      ? new PastRecords(store.current, journal, range, revision)
      : undefined
  }

  awaitBeginning(watch: Watch): void {
    this.waiting.add(watch)
  }

  remove(watch: Watch): void {
    this.watches.delete(watch)
    this.index.delete(watch)
    this.waiting.delete(watch)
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
    store.onChange = (key, revision, record, previous) => {
      journal.add(revision, record, previous)
      if (this.watches.size === 0) return
      changes = revision === lastRevision ? changes + 1 : 1
      lastRevision = revision
      if (changes <= maxLookups) this.index.forEach(key, (watch) => watch.note(revision))
      else if (changes === maxLookups + 1) for (const watch of this.watches) watch.search(revision)
      if (this.waiting.size > 0) this.wake(revision)
      if (journal.first > this.middle) this.onDropped()
    }
    this.middle = 0
    return journal
  }

  private wake(revision: number): void {
    for (const watch of this.waiting) {
      if (watch.request.after > revision) continue
      this.waiting.delete(watch)
      watch.onReady()
    }
  }

  /** Half of the changes that were there at the last call are gone. Clients must know a revision that will still be there at the next one. */
  private onDropped(): void {
    const { end, first, oldest } = this.journal
    this.middle = Math.floor((first + end) / 2)
    const recent = first < end ? this.journal.revisionAt(Math.floor((first + 3 * end) / 4)) : oldest
    for (const watch of this.watches) watch.onDropped(recent)
  }
}
