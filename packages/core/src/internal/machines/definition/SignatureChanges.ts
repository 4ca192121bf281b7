/**
 * Decides whether the bytes of one Schema can still be read after that Schema has changed. `Variants.ts`
 * applies these rules to the payloads, results and errors of methods.
 *
 * The Schemas are compared by their signatures (see `SchemaSignature`), which map the path of each part to a
 * description of its type:
 *
 * ```text
 * payload               Struct
 * payload.note          optional String
 * payload.items         Array
 * payload.items[]       Struct
 * payload.items[].name  String
 * ```
 *
 * Each step of a path begins with one of three characters: `.name` leads to a field, `[…]` into a collection,
 * and `(…)` to a member of a union.
 */
import { formatWords } from "../model/FormatWords.ts"
import * as Signature from "../model/Signature.ts"

type Signature = Signature.Signature

export const isUnchanged = (before: Signature, after: Signature): boolean =>
  Signature.difference(before, after) === undefined

/** Whether the later Schema reads all that the earlier one writes, because it differs in nothing else. */
export const onlyGainsOptionalFields = (before: Signature, after: Signature): boolean =>
  findBreakingChange(before, after) === undefined

/** The path of the outermost difference, other than an added optional field. `undefined` if there is none. */
export const findBreakingChange = (before: Signature, after: Signature): string | undefined => {
  const addedPaths = Object.keys(after).filter((path) => !(path in before))
  const addedFields = addedPaths.filter((path) => mayBeAbsent(after, path))
  // An added field brings the paths of all its parts with it, and those need not be optional.
  const harmlessPaths = new Set(
    addedPaths.filter((path) => addedFields.some((field) => isWithin(path, field)))
  )
  const otherParts = Object.entries(after).filter(([path]) => !harmlessPaths.has(path))
  const difference = Signature.difference(before, Object.fromEntries(otherParts))
  return difference?.path ?? findRowLayoutChange(before, after)
}

/**
 * The opposite direction: whether the earlier Schema reads what the later one writes, without misreading it.
 * The bytes of a value do not name its type, so each part that the earlier Schema knows must keep its type.
 * Parts may be added, and optional ones may be gone.
 */
export const isReadableByEarlier = (before: Signature, after: Signature): boolean => {
  if (findRowLayoutChange(before, after) !== undefined) return false
  return Object.entries(before).every(([path, type]) => {
    const isGone = after[path] === undefined
    return isGone ? type.startsWith(formatWords.optional) : after[path] === type
  })
}

/** Whether some Struct has lost a field, and the same one or another has gained one. */
export const dropsAndAddsFields = (before: Signature, after: Signature): boolean =>
  hasExtraField(before, after) && hasExtraField(after, before)

/** Whether `signature` has a field that `other` lacks, in a Struct that both have. */
const hasExtraField = (signature: Signature, other: Signature): boolean =>
  Object.keys(signature).some((path) => {
    const struct = findStruct(path)
    return struct !== undefined && struct in other && !(path in other)
  })

/** Whether `path` names a field that earlier bytes may lack, and that they cannot contain by accident. */
const mayBeAbsent = (signature: Signature, path: string): boolean => {
  const struct = findStruct(path)
  if (struct === undefined) return false
  // A field with a transformation is described as "<decoded> <encodedAs> <encoded>". The bytes have the last
  // of these forms, so only that one must be optional.
  const encodedType = signature[path]!.split(`${formatWords.encodedAs} `).at(-1)!
  if (!encodedType.startsWith(formatWords.optional)) return false
  // If the Struct is also a Record, earlier bytes may already use the field's name as a key. The keys of a
  // Record have the step `[key]`, or `[key0]`, `[key1]` and so on.
  const isAlsoRecord = Object.keys(signature).some((other) => other.startsWith(`${struct}[key`))
  return !isAlsoRecord
}

// --- the layout of rows -------------------------------------------------------------------------------

/**
 * `SchemaBinary` writes the Structs in an array as _rows_. Up to this number of fields, a row has a bit mask
 * of the fields that are present. Above it, rows have another layout. So even an optional field is a breaking
 * change if it takes a Struct across this limit.
 */
const maxRowFields = 30

/**
 * The path of a Struct whose number of fields crosses `maxRowFields`. Every Struct counts, even if its path
 * shows no array, because a recursive one may also occur inside an array.
 */
const findRowLayoutChange = (before: Signature, after: Signature): string | undefined => {
  const oldCounts = countFields(before)
  const newCounts = countFields(after)
  const isWide = (count = 0) => count > maxRowFields
  return Object.keys(before).find(
    (path) => path in after && isWide(oldCounts.get(path)) !== isWide(newCounts.get(path))
  )
}

/** The number of fields of each Struct, by its path. */
const countFields = (signature: Signature): ReadonlyMap<string, number> => {
  const counts = new Map<string, number>()
  for (const path of Object.keys(signature)) {
    const struct = findStruct(path)
    if (struct !== undefined) counts.set(struct, (counts.get(struct) ?? 0) + 1)
  }
  return counts
}

// --- paths --------------------------------------------------------------------------------------------

/** The characters that begin a step of a path. */
const stepStarts = [".", "[", "("]

/**
 * Whether `path` is `field` or a part of it. For the field `a.b`, that is `a.b.c` or `a.b[]`, but not `a.bc`.
 */
const isWithin = (path: string, field: string): boolean =>
  path === field || stepStarts.some((start) => path.startsWith(field + start))

/** Matches a path whose last step is `.name`: after its last dot, no further step begins. */
const fieldPath = /^(?<struct>.*)\.[^.[(]*$/

/**
 * The path of the Struct that has this field, such as `a[]` for `a[].b`. `undefined` if `path` is no field.
 */
const findStruct = (path: string): string | undefined => fieldPath.exec(path)?.groups?.["struct"]
