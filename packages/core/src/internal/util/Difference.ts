/**
 * Finds where two states differ. The test kit and `SnapshotLoss` use it to name the one field that is wrong,
 * in place of printing two large states. It descends into containers such as maps, arrays and structs, and
 * compares all other values with `Equal.equals`.
 */
import * as Chunk from "effect/Chunk"
import * as Equal from "effect/Equal"
import * as Formatter from "effect/Formatter"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"

export interface Difference {
  /** Where the states differ, such as `state.seats["a1"].holder`. */
  readonly path: string
  /** The two values at that path as text, in the order of the arguments of `find`. */
  readonly values: readonly [string, string]
}

const maxLength = 200

/** Formats a value for a message, and cuts off a long one. */
export const show = (value: unknown): string => {
  const text = Formatter.format(value)
  return text.length > maxLength ? `${text.slice(0, maxLength)}…` : text
}

/**
 * Returns the first difference between two values, or `undefined` if there is none. The order of the keys in
 * maps, sets and structs does not matter, except in a `Map` whose keys are objects. A missing field or
 * element counts as `undefined`. `rootName` is the beginning of the reported path.
 */
export const find = (one: unknown, other: unknown, rootName = "state"): Difference | undefined => {
  if (Object.is(one, other)) return undefined
  // A function is not data. A class may give each of its instances a new one.
  if (Predicate.isFunction(one) && Predicate.isFunction(other)) return undefined
  const parts = partsOf(one, other)
  if (parts === undefined)
    return Equal.equals(one, other) ? undefined : { path: rootName, values: [show(one), show(other)] }
  for (const [showStep, inOne, inOther] of parts) {
    const found = find(inOne, inOther, "")
    if (found !== undefined) return { ...found, path: rootName + showStep() + found.path }
  }
  return undefined
}

/**
 * The values that two containers have under the same key or index. `showStep` returns that key as a step of a
 * path, such as `.holder` or `[3]`. It is a function so that only the keys on the path to a difference are
 * formatted.
 */
type Part = readonly [showStep: () => string, inOne: unknown, inOther: unknown]

/**
 * Pairs up the contents of two containers of the same kind. Returns `undefined` for any other values, which
 * are compared as a whole. That includes a `Some` and a `None`, or a `Success` and a `Failure`.
 */
const partsOf = (one: unknown, other: unknown): Iterable<Part> | undefined => {
  if (!Predicate.isObjectKeyword(one) || !Predicate.isObjectKeyword(other)) return undefined
  if (HashMap.isHashMap(one) && HashMap.isHashMap(other)) {
    const onlyInOther = Array.from(HashMap.keys(other)).filter((key) => !HashMap.has(one, key))
    const keys = [...HashMap.keys(one), ...onlyInOther]
    return partsByKey(keys, one, other, (map, key) => Option.getOrUndefined(HashMap.get(map, key)))
  }
  if (one instanceof Map && other instanceof Map) {
    const keys = [...one.keys(), ...other.keys()]
    // A Map finds an object only by its identity, so such entries are paired up by their order.
    return keys.some(Predicate.isObjectKeyword)
      ? partsByIndex(Array.from(one), Array.from(other))
      : partsByKey(keys, one, other, (map, key) => map.get(key))
  }
  if (HashSet.isHashSet(one) && HashSet.isHashSet(other))
    return partsByKey([...one, ...other], one, other, (set, key) => HashSet.has(set, key))
  if (Option.isOption(one) && Option.isOption(other)) {
    if (one._tag !== other._tag) return undefined
    return [[() => ".value", Option.getOrUndefined(one), Option.getOrUndefined(other)]]
  }
  if (Result.isResult(one) && Result.isResult(other)) {
    if (one._tag !== other._tag) return undefined
    return [[() => `.${one._tag.toLowerCase()}`, Result.merge(one), Result.merge(other)]]
  }
  if (isList(one) && isList(other)) return partsByIndex(Array.from(one), Array.from(other))
  if (isStruct(one) && isStruct(other)) return partsByField(one, other)
  return undefined
}

/**
 * Not every iterable is a list. An `Exit` or one of Effect's errors is iterable only for the sake of
 * `yield*`, and yields itself, so descending into it would never end.
 */
const isList = (value: object): value is Iterable<unknown> => Array.isArray(value) || Chunk.isChunk(value)

/**
 * Whether an object can be compared field by field. That excludes built-in types such as `Date` and
 * `Uint8Array`. It also excludes objects that implement `Equal`, because Effect's own data types have caches
 * among their fields.
 *
 * The object's class does not matter. If a state's Schema is a Struct, an instance of a class comes back from
 * a snapshot as a plain object, and must still count as equal.
 */
const isStruct = (value: object): value is Record<string, unknown> =>
  !Equal.isEqual(value) && /^\[object (Object|Error)]$/.test(Object.prototype.toString.call(value))

const partsByKey = <Container>(
  keys: ReadonlyArray<unknown>,
  one: Container,
  other: Container,
  get: (container: Container, key: unknown) => unknown
): ReadonlyArray<Part> => keys.map((key) => [() => `[${show(key)}]`, get(one, key), get(other, key)])

const partsByIndex = (one: ReadonlyArray<unknown>, other: ReadonlyArray<unknown>): ReadonlyArray<Part> => {
  const length = Math.max(one.length, other.length)
  return Array.from({ length }, (_, index) => [() => `[${index}]`, one[index], other[index]])
}

const partsByField = (one: Record<string, unknown>, other: Record<string, unknown>): ReadonlyArray<Part> =>
  Object.keys({ ...one, ...other }).map((key) => [() => `.${key}`, one[key], other[key]])
