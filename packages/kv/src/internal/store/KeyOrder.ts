/**
 * The sorted index of the key-value store: all keys in the order of their bytes, for listing and counting
 * ranges. It holds no values (`HashIndex` finds those), so it changes only when a key is created or deleted.
 *
 * It resembles a B+ tree with one level above the leaves: a sorted array of leaves (`KeyLeaf`), each with a
 * run of adjacent keys. There is always at least one leaf, and the first one has the lower bound "", so every
 * key belongs in some leaf.
 *
 * Leaves are copy-on-write, so a snapshot can take a fork (a read-only view) without copying them.
 */
import { reject } from "./Invalid.ts"
import { isComplete, KeyLeaf, lengthAt } from "./KeyLeaf.ts"
import type { Bounds } from "./KeyRange.ts"
import * as KeyText from "./KeyText.ts"
import { KeyProbe, tooLong } from "./KvKey.ts"

/**
 * A point in the order: a leaf, and the index of a key in it. `at` is the leaf's size for the point after its
 * last key.
 */
interface Cursor {
  readonly leafIndex: number
  readonly at: number
}

export class KeyOrder {
  /** The number of keys. */
  size = 0
  /** Holds the bytes of the key that is being added or deleted. It is reused to save allocations. */
  private readonly probe = new KeyProbe()
  /**
   * The token that marks the leaves that this index may change in place. `fork` replaces it. A leaf with any
   * other token may be shared with a fork, and is copied before it is changed.
   */
  private owner: object = {}
  private leaves: Array<KeyLeaf> = [new KeyLeaf(this.owner, "")]

  /** Returns a copy for reading, which later changes to this index do not affect. It shares all leaves. */
  fork(): KeyOrder {
    const fork = new KeyOrder()
    fork.size = this.size
    fork.leaves = this.leaves.slice()
    // No leaf has the new token, so the next change to each one copies it.
    this.owner = {}
    return fork
  }

  /** Adds a key, which must be valid and must not be in the index yet. */
  add(text: string): void {
    const key = this.probe.loadText(text)
    const latin1Key = KeyText.toLatin1(text)
    let leafIndex = this.leafIndexOf(latin1Key)
    // One split may not be enough, because it halves the number of keys, and not their bytes.
    while (!this.leaves[leafIndex]!.hasCapacityFor(key.length)) {
      this.makeSpace(leafIndex, latin1Key, key)
      leafIndex = this.leafIndexOf(latin1Key)
    }
    const leaf = this.writableLeaf(leafIndex)
    leaf.insert(leaf.find(key), key)
    this.size += 1
  }

  /** Removes a key, which must be in the index. */
  delete(text: string): void {
    const key = this.probe.loadText(text)
    const leafIndex = this.leafIndexOf(KeyText.toLatin1(text))
    const leaf = this.writableLeaf(leafIndex)
    leaf.remove(leaf.find(key))
    this.size -= 1
    // The leaf may now be small enough to merge with the next one, or with the previous one.
    this.mergeWithNextIfSparse(leafIndex)
    this.mergeWithNextIfSparse(leafIndex - 1)
  }

  /** The keys of a range, in ascending order. No key may be added or deleted during the iteration. */
  *within(range: Bounds): Generator<string> {
    const [start, end] = this.endsOf(range)
    for (let leafIndex = start.leafIndex; leafIndex <= end.leafIndex; leafIndex++) {
      const from = leafIndex === start.leafIndex ? start.at : 0
      const to = leafIndex === end.leafIndex ? end.at : this.leaves[leafIndex]!.size
      for (let at = from; at < to; at++) yield this.leaves[leafIndex]!.textAt(at)
    }
  }

  /** Like `within`, in descending order. */
  *withinReversed(range: Bounds): Generator<string> {
    const [start, end] = this.endsOf(range)
    for (let leafIndex = end.leafIndex; leafIndex >= start.leafIndex; leafIndex--) {
      const from = leafIndex === start.leafIndex ? start.at : 0
      const to = leafIndex === end.leafIndex ? end.at : this.leaves[leafIndex]!.size
      for (let at = to - 1; at >= from; at--) yield this.leaves[leafIndex]!.textAt(at)
    }
  }

  /** The number of keys in a range. It adds up the sizes of leaves, and does not visit each key. */
  count(range: Bounds): number {
    const [start, end] = this.endsOf(range)
    // Count from the beginning of the first leaf to `end`, and subtract the keys before `start`.
    let count = end.at
    for (let leafIndex = start.leafIndex; leafIndex < end.leafIndex; leafIndex++)
      count += this.leaves[leafIndex]!.size
    return count - start.at
  }

  /**
   * All keys in order, for a snapshot, in one chunk for each leaf. They are _packed_: each key follows its
   * length (see `KeyLeaf`).
   */
  *packed(): Generator<Uint8Array> {
    // Copying a leaf puts its bytes in sorted order, and leaves out the removed keys.
    for (const leaf of this.leaves) yield leaf.copy(this.owner).packedKeys
  }

  /**
   * Adds the packed keys of a snapshot, from `start` up to the last one that is completely in `bytes`, and
   * returns the offset after that one. They must be in order, and must sort after all keys in the index. That
   * is for the caller to check. Throws a `SchemaError` if a key is larger than a leaf.
   */
  addPacked(bytes: Uint8Array, start: number): number {
    let end = start
    while (isComplete(bytes, end)) {
      const length = lengthAt(bytes, end)
      if (!this.leaves.at(-1)!.hasCapacityFor(length))
        this.leaves.push(KeyLeaf.beginningWith(this.owner, bytes, end))
      const leaf = this.leaves.at(-1)!
      const sizeBefore = leaf.size
      end = leaf.fill(bytes, end)
      const addedKeys = leaf.size - sizeBefore
      // The next key does not fit even into an empty leaf.
      if (addedKeys === 0) return reject(tooLong(length))
      this.size += addedKeys
    }
    return end
  }

  /** The start of a range, and its exclusive end. A range whose `to` is before its `from` is empty. */
  private endsOf({ from, to }: Bounds): readonly [Cursor, Cursor] {
    const start = this.seek(from)
    const end =
      to === null ? { leafIndex: this.leaves.length - 1, at: this.leaves.at(-1)!.size } : this.seek(to)
    const isInverted =
      end.leafIndex < start.leafIndex || (end.leafIndex === start.leafIndex && end.at < start.at)
    return [start, isInverted ? start : end]
  }

  /** The point that separates the keys that sort before `bound` from the others. */
  private seek(bound: string): Cursor {
    // A bound need not be a valid key, so it cannot be loaded with `KeyProbe.loadText`.
    const bytes = KeyText.toBytes(bound)
    const probe = new KeyProbe().loadBytes(bytes, 0, bytes.byteLength)
    const leafIndex = this.leafIndexOf(KeyText.toLatin1(bound))
    return { leafIndex, at: this.leaves[leafIndex]!.find(probe) }
  }

  /**
   * The index of the leaf in which a key is, or belongs: the last one whose lower bound is not after the key.
   * The key must have been converted with `KeyText.toLatin1`, like the bounds.
   */
  private leafIndexOf(latin1Key: string): number {
    // Search for the first leaf whose bound is after the key. That cannot be leaf 0, whose bound is "".
    let low = 1
    let high = this.leaves.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (latin1Key < this.leaves[middle]!.lowerBound) high = middle
      else low = middle + 1
    }
    return low - 1
  }

  /** Returns the leaf, after replacing it by a copy if a fork may share it. */
  private writableLeaf(leafIndex: number): KeyLeaf {
    const leaf = this.leaves[leafIndex]!
    if (leaf.owner === this.owner) return leaf
    const copy = leaf.copy(this.owner)
    this.leaves[leafIndex] = copy
    return copy
  }

  /** Compacts or splits a leaf that has no space for `key`, or starts a new leaf after it. */
  private makeSpace(leafIndex: number, latin1Key: string, key: KeyProbe): void {
    const leaf = this.leaves[leafIndex]!
    const isAfterAllKeys = leafIndex === this.leaves.length - 1 && leaf.find(key) === leaf.size
    if (leaf.isFilledAtMost(1 / 2)) {
      // Removed keys take up the space, and a copy leaves them out.
      this.leaves[leafIndex] = leaf.copy(this.owner)
    } else if (isAfterAllKeys) {
      // If keys are created in ascending order, splitting would leave every leaf half empty.
      this.leaves.push(new KeyLeaf(this.owner, latin1Key))
    } else {
      const middle = leaf.size >> 1
      this.leaves.splice(leafIndex, 1, leaf.copy(this.owner, 0, middle), leaf.copy(this.owner, middle))
    }
  }

  /**
   * Merges a leaf with the next one if both exist, and each is at most a quarter full. The merged leaf is
   * then at most half full.
   */
  private mergeWithNextIfSparse(leafIndex: number): void {
    const leaf = this.leaves[leafIndex]
    const next = this.leaves[leafIndex + 1]
    if (leaf === undefined || next === undefined) return
    if (leaf.isFilledAtMost(1 / 4) && next.isFilledAtMost(1 / 4))
      this.leaves.splice(leafIndex, 2, leaf.copy(this.owner).append(next))
  }
}
