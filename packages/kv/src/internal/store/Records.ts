/**
 * Read access to all records of the key-value store at one revision. A _record_ is an entry in the form of
 * bytes (`RecordFormat`). An instance shows either the current state of a `KvStore`, which changes with each
 * write, or a fork of it, which does not.
 */
import type { Entry } from "./Entry.ts"
import type { HashIndex } from "./HashIndex.ts"
import type { KeyOrder } from "./KeyOrder.ts"
import { KeyProbe } from "./KvKey.ts"

/** What a range read needs. `PastRecords` implements it too, for an older revision. */
export interface ReadableRecords extends Pick<Records, "revision" | "get" | "bytesOf"> {
  readonly keys: Pick<KeyOrder, "within" | "withinReversed" | "count">
}

export class Records {
  /** Finds the record of a key. */
  readonly index: HashIndex
  /** The keys in sorted order, for ranges. */
  readonly keys: KeyOrder
  /** The revision of the last write or deletion; 0 if there was none. */
  revision: number
  private readonly probe = new KeyProbe()

  constructor(index: HashIndex, keys: KeyOrder, revision = 0) {
    this.index = index
    this.keys = keys
    this.revision = revision
  }

  /** The number of keys. */
  get size(): number {
    return this.index.size
  }

  /**
   * The entry of a key. The caller may keep its value, but must not change it. The value is a view, so this
   * pins its page, which is then never reused.
   */
  get(key: string): Entry | undefined {
    return this.index.find(this.probe.loadText(key), (page, start) => page.pin(start, key))
  }

  /** The revision of a key's last write. */
  revisionOf(key: string): number | undefined {
    return this.index.find(this.probe.loadText(key), (page, start) => page.revisionOf(start))
  }

  /**
   * A view of a key's record. Unlike `get`, this pins no page, so the view is valid only until the next
   * write.
   */
  bytesOf(key: string): Uint8Array | undefined {
    return this.index.find(this.probe.loadText(key), (page, start) => page.record(start))
  }
}
