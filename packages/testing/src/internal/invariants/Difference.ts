/** Finds where two states differ, for a message that a person can act on. */
import * as Chunk from "effect/Chunk"
import * as Equal from "effect/Equal"
import * as Formatter from "effect/Formatter"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"

export interface Difference {
  /** Such as `state.seats["a1"].holder`. */
  readonly path: string
  readonly values: readonly [string, string]
}

const maxLength = 200

export const show = (value: unknown): string => {
  const text = Formatter.format(value)
  return text.length > maxLength ? `${text.slice(0, maxLength)}…` : text
}

/** The first difference. The order of keys in maps, sets and records is none. */
export const find = (one: unknown, other: unknown, path = "state"): Difference | undefined => {
  if (Object.is(one, other)) return undefined
  const parts = partsOf(one, other)
  if (parts === undefined)
    return Equal.equals(one, other) ? undefined : { path, values: [show(one), show(other)] }
  for (const [step, ofOne, ofOther] of parts) {
    const found = find(ofOne, ofOther, "")
    if (found !== undefined) return { ...found, path: path + step() + found.path }
  }
  return undefined
}

type Part = readonly [step: () => string, one: unknown, other: unknown]

/** The parts of two containers of the same kind; `undefined` for values that are compared as a whole. */
const partsOf = (one: unknown, other: unknown): Iterable<Part> | undefined => {
  if (!Predicate.isObjectKeyword(one) || !Predicate.isObjectKeyword(other)) return undefined
  if (HashMap.isHashMap(one) && HashMap.isHashMap(other))
    return byKey(
      [...HashMap.keys(one), ...Array.from(HashMap.keys(other)).filter((key) => !HashMap.has(one, key))],
      one,
      other,
      (map, key) => Option.getOrUndefined(HashMap.get(map, key))
    )
  if (one instanceof Map && other instanceof Map)
    return byKey([...one.keys(), ...other.keys()], one, other, (map, key) => map.get(key))
  if (HashSet.isHashSet(one) && HashSet.isHashSet(other))
    return byKey([...one, ...other], one, other, (set, key) => HashSet.has(set, key))
  if (Option.isOption(one) && Option.isOption(other))
    return one._tag === other._tag
      ? [[() => ".value", Option.getOrUndefined(one), Option.getOrUndefined(other)]]
      : undefined
  if (Result.isResult(one) && Result.isResult(other))
    return one._tag === other._tag
      ? [[() => `.${one._tag.toLowerCase()}`, Result.merge(one), Result.merge(other)]]
      : undefined
  // Not every iterable: an Exit or an error is one only for `yield*`, and yields itself.
  if (isList(one) && isList(other)) {
    const [ones, others] = [Array.from(one), Array.from(other)]
    return Array.from({ length: Math.max(ones.length, others.length) }, (_, at) => [
      () => `[${at}]`,
      ones[at],
      others[at]
    ])
  }
  if (!isStruct(one) || !isStruct(other)) return undefined
  const [ones, others] = [one as Record<string, unknown>, other as Record<string, unknown>]
  return Object.keys({ ...ones, ...others }).map((key) => [() => `.${key}`, ones[key], others[key]])
}

const isList = (value: object): value is Iterable<unknown> => Array.isArray(value) || Chunk.isChunk(value)

/**
 * Whether an object is described by its own fields. Its class does not matter, because a snapshot of a Struct
 * has none. Effect's own data types have caches among their fields.
 */
const isStruct = (value: object): boolean =>
  !Equal.isEqual(value) && /^\[object (Object|Error)]$/.test(Object.prototype.toString.call(value))

const byKey = <Container>(
  keys: ReadonlyArray<unknown>,
  one: Container,
  other: Container,
  get: (container: Container, key: unknown) => unknown
): ReadonlyArray<Part> => keys.map((key) => [() => `[${show(key)}]`, get(one, key), get(other, key)])
