/**
 * The forms that the methods of a state machine have had in its versions.
 *
 * A method keeps its variant from one version to the next if its Schemas stay the same, or only gain errors
 * and optional fields. Then the later version reads all that the earlier one writes, and a call that sets no
 * new field is valid in both. After any other change the next version has a new variant, and keeps the
 * earlier one for the clients that still send it.
 */
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import { formatWords } from "../model/FormatWords.ts"
import * as Signature from "../model/Signature.ts"
import { isBareAnswer, payloadOf } from "./Codecs.ts"
import type { AnySchemas, MethodKind, Variant, Variants } from "./Machine.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import { schemaOf } from "../state/StateShape.ts"
import * as Classes from "./Classes.ts"

/** The variants of one kind of method in `version`, after those of the version before it. */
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
  for (const variant of previous?.values() ?? [])
    if (variants.get(variant.name)?.since !== variant.since)
      variants.set(`${variant.name}@${variant.since}`, variant)
  return variants
}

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

export const toSignature = (path: string, schemas: AnySchemas): Signature.Signature => ({
  [path]: describeCodecs(schemas),
  ...SchemaSignature.of({
    [`${path}.payload`]: payloadOf(schemas),
    [`${path}.success`]: schemas.success,
    [`${path}.error`]: schemas.error
  })
})

const describeCodecs = ({ codecs = {} }: AnySchemas): string =>
  [
    formatWords.method,
    ...Object.keys(codecs)
      .toSorted()
      .map((part) => `${formatWords.beforeCodec} ${part} ${formatWords.afterCodec}`)
  ].join(" ")

/**
 * `freesSpace` decides whether an entry is applied, so nodes must agree on it. It makes no new variant for
 * clients.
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
  success: "none",
  ...SchemaSignature.of({ success })
})

const isSame = (a: Signature.Signature, b: Signature.Signature): boolean =>
  Signature.difference(a, b) === undefined

// --- compatible changes -------------------------------------------------------------------------------

const isCompatible = (kind: MethodKind, earlier: AnySchemas, later: AnySchemas): boolean => {
  // Nothing is known about what a hand-written codec does with a new field.
  const fits = (part: "payload" | "success") => (later.codecs?.[part] ? isSame : onlyGainsOptionalFields)
  return (
    describeCodecs(earlier) === describeCodecs(later) &&
    (kind === "command" || isBareAnswer(earlier) === isBareAnswer(later)) &&
    fits("payload")(toPayloadSignature(earlier), toPayloadSignature(later)) &&
    fits("success")(toSuccessSignature(earlier), toSuccessSignature(later)) &&
    keepsErrors(earlier, later)
  )
}

/**
 * Each error is encoded with its own tag (`Codecs.binary`), so only those members of its union matter that
 * may match it. They include its own Schema, and must stay the same, in the same order.
 */
const keepsErrors = (earlier: AnySchemas, later: AnySchemas): boolean => {
  const listErrors = ({ error }: AnySchemas) => [...new Set(listMembers((error ?? Schema.Union([])).ast))]
  return listErrors(earlier).every((error) => {
    const listMatching = (schemas: AnySchemas) =>
      listErrors(schemas)
        .filter((other) => mayTake(other, error))
        .map((ast) => SchemaSignature.of({ error: schemaOf(ast) }))
    const before = listMatching(earlier)
    const after = listMatching(later)
    return (
      before.length === after.length && before.every((each, at) => onlyGainsOptionalFields(each, after[at]!))
    )
  })
}

const listMembers = (ast: AST.AST): ReadonlyArray<AST.AST> =>
  AST.isUnion(ast) && ast.encoding === undefined && ast.checks === undefined
    ? ast.types.flatMap(listMembers)
    : [ast]

const onlyGainsOptionalFields = (before: Signature.Signature, after: Signature.Signature): boolean =>
  findOtherChange(before, after) === undefined

/** The path of the outermost difference, other than an added optional field. */
const findOtherChange = (before: Signature.Signature, after: Signature.Signature): string | undefined => {
  const added = Object.keys(after).filter((path) => !(path in before) && isOptionalField(after, path))
  const isAdded = (path: string) =>
    added.some((field) => path.startsWith(field) && /^($|[.[(])/.test(path.slice(field.length)))
  const kept = Object.entries(after).filter(([path]) => path in before || !isAdded(path))
  return Signature.difference(before, Object.fromEntries(kept))?.path ?? findRowChange(before, after)
}

/**
 * `SchemaBinary` writes the Structs of an array in one way up to this number of fields, and in another way
 * above it.
 */
const maxRowFields = 30

/**
 * The path of a Struct whose number of fields crosses that limit. Any Struct counts, because a recursive one
 * may be in an array.
 */
const findRowChange = (before: Signature.Signature, after: Signature.Signature): string | undefined => {
  const [oldCounts, newCounts] = [countFields(before), countFields(after)]
  const isWide = (count = 0) => count > maxRowFields
  return Object.keys(before).find(
    (path) => path in after && isWide(oldCounts.get(path)) !== isWide(newCounts.get(path))
  )
}

const countFields = (signature: Signature.Signature): ReadonlyMap<string | undefined, number> => {
  const counts = new Map<string | undefined, number>()
  for (const parent of Object.keys(signature).map(parentOf)) counts.set(parent, (counts.get(parent) ?? 0) + 1)
  return counts
}

/** The path of the Struct that has this field; `undefined` if the path names no field. */
const parentOf = (path: string): string | undefined => /^(.*)\.[^.[(]*$/.exec(path)?.[1]

/**
 * Whether the bytes may lack this field. In a Struct with a Record, they may already have its name as a key.
 */
const isOptionalField = (signature: Signature.Signature, path: string): boolean => {
  const parent = parentOf(path)
  const encodedType = signature[path]!.split(`${formatWords.encodedAs} `).at(-1)!
  return (
    parent !== undefined &&
    encodedType.startsWith(formatWords.optional) &&
    !Object.keys(signature).some((other) => other.startsWith(`${parent}[key`))
  )
}

/** The path of the outermost difference between two payloads, other than an added optional field. */
export const findBreakingChange = (earlier: AnySchemas, later: AnySchemas): string | undefined =>
  findOtherChange(toPayloadSignature(earlier), toPayloadSignature(later))

/**
 * Whether a client with the earlier Schemas reads the later success correctly. The bytes of a value do not
 * name its type, so the only differences may be added fields, and optional ones that are gone.
 */
export const hasCompatibleSuccess = (earlier: AnySchemas, later: AnySchemas): boolean => {
  if (earlier.success === undefined) return true
  const before = toSuccessSignature(earlier)
  const after = toSuccessSignature(later)
  return (
    findRowChange(before, after) === undefined &&
    Object.entries(before).every(
      ([path, type]) => (after[path] ?? (type.startsWith(formatWords.optional) ? type : "")) === type
    )
  )
}

/**
 * Whether `other` may match an error of `member`, before or after it is encoded. A union encodes and decodes
 * a value with the first member that matches, so such a member changes the bytes or the meaning of those
 * errors. In case of doubt, two members overlap.
 */
const mayTake = (other: AST.AST, member: AST.AST): boolean =>
  [AST.toType, AST.toEncoded].some((side) => mayMatch(unwrap(side(other)), unwrap(side(member))))

const unwrap = (ast: AST.AST): AST.AST =>
  AST.isSuspend(ast) ? unwrap(ast.thunk()) : (Classes.findLink(ast)?.to ?? ast)

const mayMatch = (other: AST.AST, member: AST.AST): boolean => {
  const types = [typeOf(other), typeOf(member)]
  if (types.includes(undefined)) return true
  if (types[0] !== types[1]) return false
  if (AST.isLiteral(other) && AST.isLiteral(member)) return other.literal === member.literal
  if (!AST.isObjects(other) || !AST.isObjects(member)) return true
  return other.propertySignatures.every(({ name, type: tag }) => {
    if (!AST.isLiteral(tag) || AST.isOptional(tag)) return true
    const field = member.propertySignatures.find((each) => each.name === name)
    return field === undefined ? member.indexSignatures.length > 0 : mayMatch(tag, field.type)
  })
}

/** The JavaScript type of all values of an AST; `undefined` if they may have several. */
const typeOf = (ast: AST.AST): string | undefined => {
  switch (ast._tag) {
    case "Literal":
      return typeof ast.literal
    case "TemplateLiteral":
      return "string"
    case "String":
    case "Number":
    case "BigInt":
    case "Boolean":
    case "Null":
    case "Arrays":
      return ast._tag.toLowerCase()
    case "Objects":
      // A Struct without fields accepts all but null and undefined.
      return ast.propertySignatures.length + ast.indexSignatures.length > 0 ? "object" : undefined
    default:
      return undefined
  }
}
