/**
 * The calls and returns of a history as one list, ordered by time. Operations are removed when they are
 * placed, and restored when the search goes back.
 *
 * It uses Knuth's dancing links like Lowe ("Testing for linearizability", section 3): removing and restoring
 * take constant time. Operations are identified by their index in the original array.
 */
import type { Operation } from "./History.ts"

/** The entry before the first and after the last. */
const ends = 0

export class EntryList {
  private readonly next: Int32Array
  private readonly previous: Int32Array
  /** Per entry: `id` for the call of an operation, `-1 - id` for its return. */
  private readonly event: Int32Array
  private readonly callEntry: Int32Array
  private readonly returnEntry: Int32Array

  constructor(operations: ReadonlyArray<Operation<unknown, unknown>>) {
    const events = eventsInOrder(operations)
    this.next = new Int32Array(events.length + 1)
    this.previous = new Int32Array(events.length + 1)
    this.event = new Int32Array(events.length + 1)
    this.callEntry = new Int32Array(operations.length)
    this.returnEntry = new Int32Array(operations.length)
    for (let entry = 0; entry <= events.length; entry++) {
      this.next[entry] = entry === events.length ? ends : entry + 1
      this.previous[entry] = entry === ends ? events.length : entry - 1
    }
    for (const [position, event] of events.entries()) {
      this.event[position + 1] = event
      if (event >= 0) this.callEntry[event] = position + 1
      else this.returnEntry[-1 - event] = position + 1
    }
  }

  get isEmpty(): boolean {
    return this.next[ends] === ends
  }

  /**
   * The operations that can take effect next: those called before the first return. `returnsFirst` is the one
   * that returns first, and so must be placed before any later call.
   */
  candidates(): { readonly ids: Array<number>; readonly returnsFirst: number } {
    const ids: Array<number> = []
    let entry = this.next[ends]!
    while (this.event[entry]! >= 0) {
      ids.push(this.event[entry]!)
      entry = this.next[entry]!
    }
    return { ids, returnsFirst: -1 - this.event[entry]! }
  }

  /** Removes an operation. */
  remove(id: number): void {
    this.unlink(this.callEntry[id]!)
    this.unlink(this.returnEntry[id]!)
  }

  /** Restores the operation that was removed last. */
  restore(id: number): void {
    this.relink(this.returnEntry[id]!)
    this.relink(this.callEntry[id]!)
  }

  private unlink(entry: number): void {
    this.next[this.previous[entry]!] = this.next[entry]!
    this.previous[this.next[entry]!] = this.previous[entry]!
  }

  private relink(entry: number): void {
    this.next[this.previous[entry]!] = entry
    this.previous[this.next[entry]!] = entry
  }
}

/** At the same time calls come before returns, so such operations count as concurrent. */
const eventsInOrder = (operations: ReadonlyArray<Operation<unknown, unknown>>): Array<number> => {
  const timeOf = (event: number) =>
    event >= 0 ? operations[event]!.callNanos : operations[-1 - event]!.returnNanos
  return operations
    .flatMap((_, id) => [id, -1 - id])
    .sort((a, b) => timeOf(a) - timeOf(b) || Number(b >= 0) - Number(a >= 0) || a - b)
}

// --- failed configurations -----------------------------------------------------------------------------

/** A set of small integers, 32 per word. It is not changed after it was stored. */
export type BitSet = Uint32Array

export const emptyBits = (size: number): BitSet => new Uint32Array(Math.ceil(size / 32))

export const hasBit = (bits: BitSet, index: number): boolean =>
  (bits[index >>> 5]! & (1 << (index & 31))) !== 0

export const withBit = (bits: BitSet, index: number): BitSet => {
  const copy = bits.slice()
  copy[index >>> 5]! |= 1 << (index & 31)
  return copy
}

const isSubset = (a: BitSet, b: BitSet): boolean => {
  for (let word = 0; word < a.length; word++) if ((a[word]! & ~b[word]!) !== 0) return false
  return true
}

/**
 * The configurations that have failed. This is Lowe's cache with one addition. If two configurations differ
 * only in the unknown operations that they have used, the one with fewer can do everything that the other
 * can. So only the smallest sets are stored for each key, and a configuration with a larger set is skipped.
 * Without this, n unknown writes would turn one configuration into 2ⁿ.
 */
export class Visited {
  private readonly smallest = new Map<string, Array<BitSet>>()

  /** Stores a configuration. Returns false if it is known, or another that can do all that it can. */
  add(key: string, used: BitSet): boolean {
    const known = this.smallest.get(key)
    if (known === undefined) {
      this.smallest.set(key, [used])
      return true
    }
    if (known.some((other) => isSubset(other, used))) return false
    let kept = 0
    for (const other of known) if (!isSubset(used, other)) known[kept++] = other
    known.length = kept
    known.push(used)
    return true
  }
}
