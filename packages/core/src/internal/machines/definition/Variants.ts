/**
 * Decides which changes of a method are compatible, and keeps track of the forms that it has had in the
 * versions of its state machine. Each such form is a _variant_.
 *
 * A method keeps its variant from one version to the next if its Schemas stay the same, or only gain errors
 * and optional fields. Then the later version reads all that the earlier one writes, and a call that sets no
 * new field is valid in both. After any other change, the next version has a new variant, and keeps the
 * earlier one for the clients that still send it.
 *
 * Schemas are compared by their _signatures_ (see `SchemaSignature`), which map the path of each part to a
 * description of its type, as in `{ "payload": "Struct", "payload.note": "optional String" }`. In a path,
 * `.name` leads to a field, `[…]` into a collection, and `(…)` to a member of a union.
 */
import * as AST from "effect/SchemaAST"
import { formatWords } from "../model/FormatWords.ts"
import * as Signature from "../model/Signature.ts"
import { isBareAnswer } from "./AnswerCodec.ts"
import { payloadOf } from "./Codecs.ts"
import type { AnySchemas, MethodKind, Variant, Variants } from "./Machine.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import { schemaOf } from "../state/AstTools.ts"
import { mayOverlap } from "./SchemaOverlap.ts"

/** Returns the variants of one kind of method in `version`. `previous` has those of the version before it. */
export const next = (
  kind: MethodKind,
  previous: Variants | undefined,
  version: number,
  methods: Readonly<Record<string, AnySchemas>>
): Variants => {
  const variants = new Map<string, Variant>()
  for (const [name, schemas] of Object.entries(methods)) {
    const before = previous?.get(name)
    variants.set(
      name,
      before !== undefined && isCompatible(kind, before.schemas, schemas)
        ? extend(before, version, schemas)
        : { name, schemas, since: version, until: version, additions: [] }
    )
  }
  // Keep the variants that have been replaced or dropped, now or earlier, under a tag of their own.
  for (const variant of previous?.values() ?? []) {
    const isContinued = variants.get(variant.name)?.since === variant.since
    if (!isContinued) variants.set(`${variant.name}@${variant.since}`, variant)
  }
  return variants
}

/** Continues a variant in `version`, whose `schemas` are compatible with it. */
const extend = (variant: Variant, version: number, schemas: AnySchemas): Variant => {
  const { additions, schemas: before } = variant
  const hasNewFields = !isSame(toPayloadSignature(before), toPayloadSignature(schemas))
  return {
    ...variant,
    schemas,
    until: version,
    additions: hasNewFields ? [{ version, before }, ...additions] : additions
  }
}

// --- signatures ---------------------------------------------------------------------------------------

/** The signature of a method's Schemas, with `path` as the beginning of all its paths. */
export const toSignature = (path: string, schemas: AnySchemas): Signature.Signature => ({
  [path]: describeCodecs(schemas),
  ...SchemaSignature.of({
    [`${path}.payload`]: payloadOf(schemas),
    [`${path}.success`]: schemas.success,
    [`${path}.error`]: schemas.error
  })
})

/** Such as "a method with a payload codec". Signatures are stored, so this text must not change. */
const describeCodecs = ({ codecs = {} }: AnySchemas): string =>
  [
    formatWords.method,
    ...Object.keys(codecs)
      .toSorted()
      .map((part) => `${formatWords.beforeCodec} ${part} ${formatWords.afterCodec}`)
  ].join(" ")

/**
 * Like `toSignature`, with the flag `freesSpace`. That flag decides whether an entry is applied while the
 * machine is over its quota, so all nodes must agree on it. It does not concern clients, so changing it
 * begins no new variant.
 */
export const toCommandSignature = (
  path: string,
  command: AnySchemas & { readonly freesSpace?: boolean }
): Signature.Signature => ({
  ...toSignature(path, command),
  ...(command.freesSpace === true && { [`${path}.freesSpace`]: "true" })
})

const toPayloadSignature = (schemas: AnySchemas) => SchemaSignature.of({ payload: payloadOf(schemas) })

const toSuccessSignature = ({ codecs, success }: AnySchemas): Signature.Signature => ({
  codec: String(codecs?.success !== undefined),
  // If there is a Schema, its description replaces this one.
  success: "none",
  ...SchemaSignature.of({ success })
})

const isSame = (a: Signature.Signature, b: Signature.Signature): boolean =>
  Signature.difference(a, b) === undefined

// --- compatible changes -------------------------------------------------------------------------------

/** Whether a method keeps its variant when its Schemas change from `earlier` to `later`. */
const isCompatible = (kind: MethodKind, earlier: AnySchemas, later: AnySchemas): boolean => {
  if (describeCodecs(earlier) !== describeCodecs(later)) return false
  // A query or stream with a hand-written `success` codec and no `error` leaves out the first byte of its
  // answers, which tells a success from an error. The reply of a command always has that byte.
  if (kind !== "command" && isBareAnswer(earlier) !== isBareAnswer(later)) return false
  // We cannot know what a hand-written codec does with a new field, so its Schema must stay the same.
  const isPayloadCompatible = later.codecs?.payload ? isSame : onlyGainsOptionalFields
  const isSuccessCompatible = later.codecs?.success ? isSame : onlyGainsOptionalFields
  return (
    isPayloadCompatible(toPayloadSignature(earlier), toPayloadSignature(later)) &&
    isSuccessCompatible(toSuccessSignature(earlier), toSuccessSignature(later)) &&
    keepsErrors(earlier, later)
  )
}

const onlyGainsOptionalFields = (before: Signature.Signature, after: Signature.Signature): boolean =>
  findOtherChange(before, after) === undefined

/** The path of the outermost difference, other than an added optional field. `undefined` if there is none. */
const findOtherChange = (before: Signature.Signature, after: Signature.Signature): string | undefined => {
  const addedFields = Object.keys(after).filter((path) => !(path in before) && isOptionalField(after, path))
  const withoutAddedFields = Object.entries(after).filter(
    ([path]) => path in before || !addedFields.some((field) => isWithin(path, field))
  )
  const difference = Signature.difference(before, Object.fromEntries(withoutAddedFields))
  return difference?.path ?? findRowLayoutChange(before, after)
}

/**
 * Whether `path` is `field` or a part of it. For the field `a.b`, that is `a.b.c` or `a.b[]`, but not `a.bc`.
 */
const isWithin = (path: string, field: string): boolean =>
  path.startsWith(field) && /^($|[.[(])/.test(path.slice(field.length))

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
const findRowLayoutChange = (before: Signature.Signature, after: Signature.Signature): string | undefined => {
  const oldCounts = countFields(before)
  const newCounts = countFields(after)
  const isWide = (count = 0) => count > maxRowFields
  return Object.keys(before).find(
    (path) => path in after && isWide(oldCounts.get(path)) !== isWide(newCounts.get(path))
  )
}

/** The number of fields of each Struct, by its path. */
const countFields = (signature: Signature.Signature): ReadonlyMap<string | undefined, number> => {
  const counts = new Map<string | undefined, number>()
  for (const parent of Object.keys(signature).map(parentOf)) counts.set(parent, (counts.get(parent) ?? 0) + 1)
  return counts
}

/** The path of the Struct that has this field; `undefined` if the path names no field. */
const parentOf = (path: string): string | undefined => /^(.*)\.[^.[(]*$/.exec(path)?.[1]

/**
 * Whether the path names a field that is optional in its encoded form, so that earlier bytes, which lack it,
 * remain valid. That is not enough in a Struct that is also a Record, because earlier bytes may already use
 * the field's name as a key.
 */
const isOptionalField = (signature: Signature.Signature, path: string): boolean => {
  const parent = parentOf(path)
  if (parent === undefined) return false
  const encodedType = signature[path]!.split(`${formatWords.encodedAs} `).at(-1)!
  if (!encodedType.startsWith(formatWords.optional)) return false
  const isInRecord = Object.keys(signature).some((other) => other.startsWith(`${parent}[key`))
  return !isInRecord
}

/** The path of the outermost difference between two payloads, other than an added optional field. */
export const findBreakingChange = (earlier: AnySchemas, later: AnySchemas): string | undefined =>
  findOtherChange(toPayloadSignature(earlier), toPayloadSignature(later))

/**
 * Whether a client with the earlier Schemas can read the later `success` without misreading it. The bytes of
 * a value do not name its type, so each part that the client knows must keep its type. Parts may be added,
 * and optional ones may be gone.
 */
export const hasCompatibleSuccess = (earlier: AnySchemas, later: AnySchemas): boolean => {
  if (earlier.success === undefined) return true
  const before = toSuccessSignature(earlier)
  const after = toSuccessSignature(later)
  if (findRowLayoutChange(before, after) !== undefined) return false
  return Object.entries(before).every(([path, type]) =>
    after[path] === undefined ? type.startsWith(formatWords.optional) : after[path] === type
  )
}

// --- errors -------------------------------------------------------------------------------------------

/**
 * Whether each error of `earlier` is still encoded and decoded as before.
 *
 * An error is encoded with its own tag (see `Codecs.binary`), so other errors can be added freely. But a
 * union handles a value with the first member that matches it. So the members that may match an existing
 * error, which include its own Schema, must stay the same and in the same order. They may only gain optional
 * fields.
 */
const keepsErrors = (earlier: AnySchemas, later: AnySchemas): boolean =>
  listErrors(earlier).every((error) => {
    const before = listOverlapping(earlier, error)
    const after = listOverlapping(later, error)
    return (
      before.length === after.length && before.every((each, at) => onlyGainsOptionalFields(each, after[at]!))
    )
  })

/** The signatures of those errors of a method that may match a value of `error`, in their order. */
const listOverlapping = (schemas: AnySchemas, error: AST.AST): ReadonlyArray<Signature.Signature> =>
  listErrors(schemas)
    .filter((other) => mayOverlap(other, error))
    .map((ast) => SchemaSignature.of({ error: schemaOf(ast) }))

const listErrors = ({ error }: AnySchemas): ReadonlyArray<AST.AST> =>
  error === undefined ? [] : [...new Set(listMembers(error.ast))]

/** Flattens nested unions. A union with a transformation or a check of its own counts as one member. */
const listMembers = (ast: AST.AST): ReadonlyArray<AST.AST> =>
  AST.isUnion(ast) && ast.encoding === undefined && ast.checks === undefined
    ? ast.types.flatMap(listMembers)
    : [ast]
