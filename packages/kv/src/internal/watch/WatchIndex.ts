/**
 * Finds the watches of a key. Those of one key or of a prefix, which most are, are found by a hash, however
 * many there are. Those of other ranges are compared one by one.
 */
import type { Bounds } from "../store/KeyRange.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as KeyText from "../store/KeyText.ts"
import * as KvKey from "../store/KvKey.ts"

export interface Watched {
  readonly range: Bounds
}

export class WatchIndex<Watch extends Watched> {
  /** By the hash of the key or prefix. All strings here are those of `KeyText.toLatin1`. */
  private readonly byHash = new Map<number, Map<Watch, string>>()
  /** The number of watches whose key or prefix has a length. A longer one than a key can be matches none. */
  private readonly lengths = new Uint32Array(KvKey.maxKeyBytes + 1)
  private readonly others = new Map<Watch, Bounds>()

  add(watch: Watch): void {
    const { range } = watch
    const from = KeyText.toLatin1(range.from)
    if (!KeyRange.isOneKey(range) && !isPrefix(range))
      return void this.others.set(watch, { from, to: range.to === null ? null : KeyText.toLatin1(range.to) })
    const hash = hashOf(from)
    this.byHash.set(hash, (this.byHash.get(hash) ?? new Map<Watch, string>()).set(watch, from))
    this.lengths[from.length]! += 1
  }

  delete(watch: Watch): void {
    if (this.others.delete(watch)) return
    const from = KeyText.toLatin1(watch.range.from)
    const hash = hashOf(from)
    const watches = this.byHash.get(hash)
    if (watches?.delete(watch) !== true) return
    if (watches.size === 0) this.byHash.delete(hash)
    this.lengths[from.length]! -= 1
  }

  /** Calls `found` for each watch whose range has the key. */
  forEach(text: string, found: (watch: Watch) => void): void {
    const key = KeyText.toLatin1(text)
    let hash = 0
    for (let length = 0; length <= key.length; length++) {
      const watches = this.lengths[length]! > 0 ? this.byHash.get(hash) : undefined
      watches?.forEach((from, watch) => {
        const isThis = from.length === length && key.startsWith(from)
        if (isThis && (length === key.length || !KeyRange.isOneKey(watch.range))) found(watch)
      })
      hash = nextHash(hash, key, length)
    }
    for (const [watch, { from, to }] of this.others)
      if (from <= key && (to === null || key < to)) found(watch)
  }
}

const isPrefix = ({ from, to }: Bounds): boolean => KeyRange.from({ prefix: from }).to === to

const hashOf = (text: string): number => {
  let hash = 0
  for (let at = 0; at < text.length; at++) hash = nextHash(hash, text, at)
  return hash
}

const nextHash = (hash: number, text: string, at: number): number =>
  (Math.imul(hash ^ text.charCodeAt(at), 0x01000193) + 1) | 0
