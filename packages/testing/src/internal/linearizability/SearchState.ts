/**
 * The data structures of `Search`, which builds a valid order of a history's operations by backtracking:
 *
 * - `RemainingOperations` has the successful operations that are not yet in the order.
 * - A `BitSet` has the operations with an unknown outcome that are in the order.
 * - `Visited` remembers where the search has been.
 */
import type { Operation } from "./History.ts"

// --- remaining operations ------------------------------------------------------------------------------

/**
 * The call or the return of an operation, as one number that fits into a typed array. A call is the
 * operation's `id`, and a return is the negative number `-1 - id`.
 */
type Event = number

const isCall = (event: Event): boolean => event >= 0
const returnOf = (id: number): Event => -1 - id
const idOfReturn = (event: Event): number => -1 - event

/** The list is circular. This entry has no event, and stands both before the first and after the last one. */
const sentinel = 0

/** The operations that can take effect next, because they were called before any remaining one returned. */
export interface Candidates {
  /** In the order of their calls. */
  readonly ids: ReadonlyArray<number>
  /** The candidate that returns first. It must take effect before any operation that is not a candidate. */
  readonly returnsFirst: number
}

/**
 * The calls and returns of the operations that are not yet in the order, as a doubly linked list that is
 * sorted by time. An operation's _id_ is its index in the constructor's argument. An _entry_ is a node of the
 * list, and an index into `next`, `previous` and `event`.
 *
 * Like Lowe ("Testing for linearizability", section 3), we use Knuth's dancing links: a removed entry keeps
 * its own links, so both removing and restoring it take constant time. This works only if operations are
 * restored in the reverse order of their removal.
 */
export class RemainingOperations {
  private readonly next: Int32Array
  private readonly previous: Int32Array
  /** The `Event` of each entry. */
  private readonly event: Int32Array
  /** The entries of each operation, by its id. */
  private readonly callEntry: Int32Array
  private readonly returnEntry: Int32Array

  constructor(operations: ReadonlyArray<Operation<unknown, unknown>>) {
    const events = eventsInOrder(operations)
    const lastEntry = events.length
    this.next = new Int32Array(lastEntry + 1)
    this.previous = new Int32Array(lastEntry + 1)
    this.event = new Int32Array(lastEntry + 1)
    this.callEntry = new Int32Array(operations.length)
    this.returnEntry = new Int32Array(operations.length)
    for (let entry = 0; entry <= lastEntry; entry++) {
      this.next[entry] = entry === lastEntry ? sentinel : entry + 1
      this.previous[entry] = entry === sentinel ? lastEntry : entry - 1
    }
    for (const [at, event] of events.entries()) {
      // Entry 0 is the sentinel.
      const entry = at + 1
      this.event[entry] = event
      if (isCall(event)) this.callEntry[event] = entry
      else this.returnEntry[idOfReturn(event)] = entry
    }
  }

  get isEmpty(): boolean {
    return this.next[sentinel] === sentinel
  }

  /** The list must not be empty, because only a return ends the loop. */
  candidates(): Candidates {
    const ids: Array<number> = []
    let entry = this.next[sentinel]!
    while (isCall(this.event[entry]!)) {
      ids.push(this.event[entry]!)
      entry = this.next[entry]!
    }
    return { ids, returnsFirst: idOfReturn(this.event[entry]!) }
  }

  remove(id: number): void {
    this.unlink(this.callEntry[id]!)
    this.unlink(this.returnEntry[id]!)
  }

  /** Undoes the latest `remove` that has not been undone yet, which must have been for this `id`. */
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

/**
 * Sorts all calls and returns by time. At equal times, calls come before returns, so an operation that is
 * called just when another returns counts as concurrent with it.
 */
const eventsInOrder = (operations: ReadonlyArray<Operation<unknown, unknown>>): Array<Event> => {
  const timeOf = (event: Event) =>
    isCall(event) ? operations[event]!.callNanos : operations[idOfReturn(event)]!.returnNanos
  const callsFirst = (a: Event, b: Event) => Number(isCall(b)) - Number(isCall(a))
  return operations
    .flatMap((_, id) => [id, returnOf(id)])
    .sort((a, b) => timeOf(a) - timeOf(b) || callsFirst(a, b) || a - b)
}

// --- sets of bits --------------------------------------------------------------------------------------

/**
 * A set of small integers. The integer `i` is bit `i & 31` of word `i >>> 5`. Sets are shared, so they must
 * not be changed in place.
 */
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

// --- visited configurations ----------------------------------------------------------------------------

/**
 * The _configurations_ that the search has entered, and need not enter again: each has either failed, or is
 * still being explored. A configuration is given as a key, which stands for the remaining operations and the
 * object's state, and the set of unknown operations that it has used.
 *
 * This is Lowe's cache with one addition. If two configurations have the same key, and one has used a subset
 * of the other's unknown operations, it can do everything that the other can. So the one with the superset is
 * skipped. Without this, n unknown writes would turn one configuration into 2ⁿ.
 */
export class Visited {
  /** The sets of used operations for each key. None of them is a subset of another. */
  private readonly minimalSets = new Map<string, Array<BitSet>>()

  /**
   * Stores a configuration, and returns true if it is worth exploring. Returns false instead if a stored one
   * has the same key, and has used the same unknown operations or a subset of them.
   */
  add(key: string, used: BitSet): boolean {
    const known = this.minimalSets.get(key)
    if (known === undefined) {
      this.minimalSets.set(key, [used])
      return true
    }
    if (known.some((other) => isSubset(other, used))) return false
    // Remove, in place, the supersets that the new set makes redundant.
    let keptCount = 0
    for (const other of known) {
      if (isSubset(used, other)) continue
      known[keptCount] = other
      keptCount++
    }
    known.length = keptCount
    known.push(used)
    return true
  }
}
