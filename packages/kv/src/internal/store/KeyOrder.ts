/**
 * All keys in the order of their bytes, for ranges. It changes only when a key is created or deleted.
 *
 * The keys are in leaves, as in a B+ tree. `fork` shares them, and the next change of a shared leaf copies
 * it.
 */
import { reject } from "./Invalid.ts"
import { isComplete, KeyLeaf, lengthAt } from "./KeyLeaf.ts"
import type { Bounds } from "./KeyRange.ts"
import * as KeyText from "./KeyText.ts"
import { KeyProbe, tooLong } from "./KvKey.ts"

/** The place of a key, or the end of a range. */
interface Place {
  readonly leaf: number
  readonly at: number
}

export class KeyOrder {
  /** The number of keys. */
  size = 0
  private readonly probe = new KeyProbe()
  private owner: object = {}
  private leaves: Array<KeyLeaf> = [new KeyLeaf(this.owner, "")]

  /** A copy for reading, which later changes of this order do not change. */
  fork(): KeyOrder {
    const fork = new KeyOrder()
    fork.size = this.size
    fork.leaves = this.leaves.slice()
    // From now on all leaves are shared.
    this.owner = {}
    return fork
  }

  /** Adds a key that is missing. */
  add(text: string): void {
    const key = this.probe.ofText(text)
    const searchKey = KeyText.toLatin1(text)
    let at = this.leafOf(searchKey)
    while (!this.leaves[at]!.hasCapacityFor(key.length)) {
      this.reserve(at, searchKey, key)
      at = this.leafOf(searchKey)
    }
    const leaf = this.writable(at)
    leaf.insert(leaf.find(key), key)
    this.size += 1
  }

  /** Removes a key that exists. */
  delete(text: string): void {
    const key = this.probe.ofText(text)
    const at = this.leafOf(KeyText.toLatin1(text))
    const leaf = this.writable(at)
    leaf.remove(leaf.find(key))
    this.size -= 1
    this.merge(at)
    this.merge(at - 1)
  }

  /** The keys of a range. No key must be created or deleted meanwhile. */
  *within(range: Bounds): Generator<string> {
    const [start, end] = this.endsOf(range)
    for (let leaf = start.leaf; leaf <= end.leaf; leaf++) {
      const last = leaf === end.leaf ? end.at : this.leaves[leaf]!.size
      for (let at = leaf === start.leaf ? start.at : 0; at < last; at++) yield this.leaves[leaf]!.textAt(at)
    }
  }

  /** The keys of a range, the last one first. No key must be created or deleted meanwhile. */
  *withinReversed(range: Bounds): Generator<string> {
    const [start, end] = this.endsOf(range)
    for (let leaf = end.leaf; leaf >= start.leaf; leaf--) {
      const first = leaf === start.leaf ? start.at : 0
      for (let at = leaf === end.leaf ? end.at : this.leaves[leaf]!.size; at > first; at--)
        yield this.leaves[leaf]!.textAt(at - 1)
    }
  }

  /** The number of keys in a range. */
  count(range: Bounds): number {
    const [start, end] = this.endsOf(range)
    let count = end.at - start.at
    for (let leaf = start.leaf; leaf < end.leaf; leaf++) count += this.leaves[leaf]!.size
    return count
  }

  /** All keys in order, each after its length, in chunks of a few kilobytes. */
  *packed(): Generator<Uint8Array> {
    for (const leaf of this.leaves) yield leaf.copy(this.owner).pushed
  }

  /**
   * Adds the complete keys of `packed` from `start`, which must be after all others, and returns their end.
   * Throws a `SchemaError` if a key is larger than a leaf.
   */
  addPacked(bytes: Uint8Array, start: number): number {
    let end = start
    while (isComplete(bytes, end)) {
      const length = lengthAt(bytes, end)
      if (!this.leaves.at(-1)!.hasCapacityFor(length))
        this.leaves.push(KeyLeaf.beginningWith(this.owner, bytes, end))
      const leaf = this.leaves.at(-1)!
      const { size } = leaf
      end = leaf.fill(bytes, end)
      if (leaf.size === size) return reject(tooLong(length))
      this.size += leaf.size - size
    }
    return end
  }

  private endsOf({ from, to }: Bounds): readonly [Place, Place] {
    const start = this.placeOf(from)
    const end =
      to === null ? { leaf: this.leaves.length - 1, at: this.leaves.at(-1)!.size } : this.placeOf(to)
    const isEmpty = end.leaf < start.leaf || (end.leaf === start.leaf && end.at < start.at)
    return [start, isEmpty ? start : end]
  }

  /** The place of the first key that is not before `bound`. */
  private placeOf(bound: string): Place {
    const bytes = KeyText.toBytes(bound)
    const leaf = this.leafOf(KeyText.toLatin1(bound))
    return { leaf, at: this.leaves[leaf]!.find(new KeyProbe().in(bytes, 0, bytes.byteLength)) }
  }

  /** The leaf where a key is, or belongs. */
  private leafOf(searchKey: string): number {
    let low = 1
    let high = this.leaves.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (searchKey < this.leaves[middle]!.from) high = middle
      else low = middle + 1
    }
    return low - 1
  }

  private writable(at: number): KeyLeaf {
    const leaf = this.leaves[at]!
    return leaf.owner === this.owner ? leaf : (this.leaves[at] = leaf.copy(this.owner))
  }

  private reserve(at: number, searchKey: string, key: KeyProbe): void {
    const leaf = this.leaves[at]!
    const isAfterAll = at === this.leaves.length - 1 && leaf.find(key) === leaf.size
    const middle = leaf.size >> 1
    if (leaf.isFilledTo(1 / 2)) this.leaves[at] = leaf.copy(this.owner)
    // Keys that are created in order fill each leaf.
    else if (isAfterAll) this.leaves.push(new KeyLeaf(this.owner, searchKey))
    else this.leaves.splice(at, 1, leaf.copy(this.owner, 0, middle), leaf.copy(this.owner, middle))
  }

  /** Makes one leaf of two neighbours if it is at most half full. */
  private merge(at: number): void {
    const [one, other] = [this.leaves[at], this.leaves[at + 1]]
    if (one?.isFilledTo(1 / 4) !== true || other?.isFilledTo(1 / 4) !== true) return
    this.leaves.splice(at, 2, one.copy(this.owner).append(other))
  }
}
