/**
 * Finds the watches of a key. Those of one key or of a prefix, which most are, are found by a hash, however many there are. Those of other ranges
 * are compared one by one.
 */
import type { Bounds } from "../store/KeyRange.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as KvKey from "../store/KvKey.ts"

export interface Watched {
  readonly range: Bounds
}

export class WatchIndex<Watch extends Watched> {
  /** By the hash of the key or prefix. */
  private readonly byHash = new Map<number, Set<Watch>>()
  /** The number of watches whose key or prefix has a length. A longer one than a key can be matches none. */
  private readonly lengths = new Uint32Array(KvKey.maxKeyBytes + 1)
  /** Other ranges, with bounds that can be compared with `<`. */
  private readonly others = new Map<Watch, { readonly from: string; readonly to: string | undefined }>()

  add(watch: Watch): void {
    const { from, to } = watch.range
    if (!isKey(watch.range) && !isPrefix(watch.range)) {
      const end = to === null ? undefined : KvKey.toSortable(to)
      return void this.others.set(watch, { from: KvKey.toSortable(from), to: end })
    }
    const hash = hashOf(from)
    const watches = this.byHash.get(hash)
    if (watches === undefined) this.byHash.set(hash, new Set([watch]))
    else watches.add(watch)
    this.lengths[from.length]! += 1
  }

  delete(watch: Watch): void {
    if (this.others.delete(watch)) return
    const { from } = watch.range
    const hash = hashOf(from)
    const watches = this.byHash.get(hash)
    if (watches?.delete(watch) !== true) return
    if (watches.size === 0) this.byHash.delete(hash)
    this.lengths[from.length]! -= 1
  }

  /** Calls `found` for each watch whose range has the key. */
  forEach(key: string, found: (watch: Watch) => void): void {
    let hash = 0
    for (let length = 0; length <= key.length; length++) {
      const watches = this.lengths[length]! > 0 ? this.byHash.get(hash) : undefined
      watches?.forEach((watch) => {
        const { from } = watch.range
        const isThis = from.length === length && key.startsWith(from)
        if (isThis && (length === key.length || !isKey(watch.range))) found(watch)
      })
      hash = nextHash(hash, key, length)
    }
    if (this.others.size === 0) return
    const sortable = KvKey.toSortable(key)
    for (const [watch, { from, to }] of this.others)
      if (from <= sortable && (to === undefined || sortable < to)) found(watch)
  }
}

const isKey = ({ from, to }: Bounds): boolean => to === `${from}\0`

const isPrefix = ({ from, to }: Bounds): boolean => KeyRange.from({ prefix: from }).to === to

const hashOf = (text: string): number => {
  let hash = 0
  for (let at = 0; at < text.length; at++) hash = nextHash(hash, text, at)
  return hash
}

const nextHash = (hash: number, text: string, at: number): number =>
  (Math.imul(hash ^ text.charCodeAt(at), 0x01000193) + 1) | 0
