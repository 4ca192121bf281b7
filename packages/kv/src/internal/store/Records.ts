/** All records at one time, for reads: the current ones of a `KvStore`, or those of a fork. */
import type { Entry } from "./Entry.ts"
import type { HashIndex } from "./HashIndex.ts"
import type { KeyOrder } from "./KeyOrder.ts"
import { KeyProbe } from "./KvKey.ts"

/** Records that can be read, current or past ones. */
export interface ReadableRecords extends Pick<Records, "revision" | "get" | "bytesOf"> {
  readonly keys: Pick<KeyOrder, "within" | "withinReversed" | "count">
}

export class Records {
  readonly index: HashIndex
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

  /** The entry of a key. Its value may be kept, but not changed. */
  get(key: string): Entry | undefined {
    return this.index.find(this.probe.ofText(key), (page, start) => page.pin(start, key))
  }

  /** The revision of a key's last write. */
  revisionOf(key: string): number | undefined {
    return this.index.find(this.probe.ofText(key), (page, start) => page.revisionOf(start))
  }

  /** The record of a key as bytes. They are a view, for use before the next write. */
  bytesOf(key: string): Uint8Array | undefined {
    return this.index.find(this.probe.ofText(key), (page, start) => page.record(start))
  }
}
