/**
 * Estimates how much work it is to encode or digest a value, without its Schema. `StateCodec` and
 * `ShapeDigest` use the estimate to divide a large state into steps that do not block the event loop.
 */
import * as Chunk from "effect/Chunk"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Predicate from "effect/Predicate"

/**
 * The work of one step, in _units_. A unit is one value or 64 bytes, and takes about a microsecond. Work is
 * counted and not timed, so that a state is cut into the same chunks on every host.
 */
export const stepUnits = 2048

/** The units of a string or a byte array: one for the value, and one for each 64 of its length. */
export const unitsOfLength = (length: number): number => 1 + (length >>> 6)

/**
 * Estimates the units of work for a value and all that it contains. It stops counting once it is above
 * `limit`, so a larger result means only "more than `limit`".
 */
export const unitsOf = (root: unknown, limit = stepUnits, valuesOf: ValuesOf = Object.values): number => {
  const pending = [root]
  let units = 0
  while (pending.length > 0 && units <= limit) {
    const value = pending.pop()
    if (typeof value === "string" || value instanceof Uint8Array) units += unitsOfLength(value.length)
    else units++
    if (typeof value !== "object" || value === null || value instanceof Uint8Array) continue
    for (const child of childrenOf(value, valuesOf)) {
      pending.push(child)
      // Each pending value will count at least one unit.
      if (units + pending.length > limit) return limit + 1
    }
  }
  return units
}

/** Lists the children of an object that is neither an array nor a collection. */
type ValuesOf = (record: object) => Iterable<unknown>

/** The values that an array, a collection or a record contains directly. */
export const childrenOf = (value: object, valuesOf: ValuesOf): Iterable<unknown> => {
  if (Array.isArray(value)) return value as Array<unknown>
  // Being iterable is not enough. Some values, such as an Option, are iterable only so that they work with
  // `yield*`.
  const isCollection =
    Symbol.iterator in value &&
    [HashMap.isHashMap, HashSet.isHashSet, Chunk.isChunk, Predicate.isMap, Predicate.isSet].some(
      (is: (value: unknown) => boolean) => is(value)
    )
  return isCollection ? (value as Iterable<unknown>) : valuesOf(value)
}
