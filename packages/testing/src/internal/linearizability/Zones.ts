/**
 * A fast proof that no valid order exists, for the most common violation: a value is read after it was
 * replaced.
 *
 * If only one operation can produce a state, that state exists once and without interruption. It exists at
 * least from the first return of an operation that wrote or read it until the last call of one that read it.
 * No operation that changes the state fits into this zone, no two zones overlap, and no other unique state
 * can occur completely within it (the zones of Gibbons and Korach, "Testing shared memories", 1997). The
 * search would find the same, but only after trying all orders of the earlier operations.
 */
import type { Unique } from "./Demand.ts"
import type { SearchInput } from "./SearchInput.ts"

/**
 * The time in which a unique state must exist, and the operation that read it last. If `toNanos` is before
 * `fromNanos`, all operations that wrote or read it overlap, and it may have existed only for a moment at any
 * time between them.
 */
interface Zone {
  readonly fromNanos: number
  readonly toNanos: number
  readonly lastReader: number
}

/** A change of the state that happens between these times. */
interface Change {
  readonly callNanos: number
  readonly returnNanos: number
}

/** Returns the operation that reads a state which must already have been replaced, if there is one. */
export const findContradiction = <State, Input, Output>(
  { required }: SearchInput<State, Input, Output>,
  unique: ReadonlyArray<Unique>
): number | undefined => {
  const all = unique.map((state) => zoneOf(required, state)).sort((a, b) => a.toNanos - b.toNanos)
  const zones = all.filter(({ fromNanos, toNanos }) => fromNanos < toNanos)
  const moments = all
    .filter(({ fromNanos, toNanos }) => fromNanos >= toNanos)
    .map(({ fromNanos, toNanos }) => ({ callNanos: toNanos, returnNanos: fromNanos }))
  const writes = required.filter(({ isReadOnly }) => !isReadOnly).map(({ operation }) => operation)
  const isBroken = breaksOf([...writes, ...moments])
  let latest: Zone | undefined
  for (const zone of zones) {
    if (isBroken(zone)) return zone.lastReader
    // In the order of their ends, two zones overlap if the later one starts before the earlier one ends.
    if (latest !== undefined && zone.fromNanos < latest.toNanos) return zone.lastReader
    latest = zone
  }
  return undefined
}

type RequiredOperations = SearchInput<unknown, unknown, unknown>["required"]

const zoneOf = (required: RequiredOperations, { origin, neededBy }: Unique): Zone => {
  const ids = origin === undefined ? neededBy : [origin, ...neededBy]
  let [fromNanos, toNanos, lastReader] = [Infinity, -Infinity, -1]
  for (const id of ids) {
    const { callNanos, returnNanos } = required[id]!.operation
    fromNanos = Math.min(fromNanos, returnNanos)
    if (callNanos > toNanos) [toNanos, lastReader] = [callNanos, id]
  }
  return { fromNanos, toNanos, lastReader }
}

/** Returns a function that tells whether one of the changes happens completely within a zone. */
const breaksOf = (unsorted: ReadonlyArray<Change>): ((zone: Zone) => boolean) => {
  const changes = unsorted.toSorted((a, b) => a.callNanos - b.callNanos)
  const firstReturn = new Float64Array(changes.length + 1).fill(Infinity)
  for (let at = changes.length - 1; at >= 0; at--) {
    firstReturn[at] = Math.min(firstReturn[at + 1]!, changes[at]!.returnNanos)
  }
  return ({ fromNanos, toNanos }) => {
    let [low, high] = [0, changes.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (changes[middle]!.callNanos <= fromNanos) low = middle + 1
      else high = middle
    }
    return firstReturn[low]! < toNanos
  }
}
