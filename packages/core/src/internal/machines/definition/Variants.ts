/**
 * Keeps track of the forms that a method has had in the versions of its state machine. Each such form is a
 * _variant_. `Compiler` calls {@link next} for each version, and the codecs of calls are made from the
 * result.
 *
 * A method keeps its variant from one version to the next if its Schemas stay the same, or only gain errors
 * and optional fields. Then the later version reads all that the earlier one writes, and a call that sets no
 * new field is valid in both. After any other change, the next version has a new variant, and keeps the
 * earlier one for the clients that still send it. For example:
 *
 * | version | payload of `Add`                | variants, by their tags                 |
 * | ------- | ------------------------------- | --------------------------------------- |
 * | 0       | `{ by: number }`                | `Add` (version 0)                       |
 * | 1       | `{ by: number, note?: string }` | `Add` (versions 0 to 1)                 |
 * | 2       | `{ by: string }`                | `Add` (version 2), and `Add@0` (0 to 1) |
 *
 * This file decides which Schemas of a method must be compared, and by which rule. The rules themselves are
 * in `SignatureChanges.ts`. They work on signatures, which describe Schemas as plain data.
 */
import * as AST from "effect/SchemaAST"
import type { Signature } from "../model/Signature.ts"
import { isBareAnswer } from "./AnswerCodec.ts"
import { payloadOf } from "./Codecs.ts"
import type { AnySchemas, MethodKind, Variant, Variants } from "./Machine.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import { schemaOf } from "../state/AstTools.ts"
import { mayOverlap } from "./SchemaOverlap.ts"
import * as SignatureChanges from "./SignatureChanges.ts"
import { isUnchanged, onlyGainsOptionalFields } from "./SignatureChanges.ts"

/** Returns the variants of one kind of method in `version`. `previous` has those of the version before it. */
export const next = (
  kind: MethodKind,
  previous: Variants | undefined,
  version: number,
  methods: Readonly<Record<string, AnySchemas>>
): Variants => {
  const current = new Map(
    Object.entries(methods).map(([name, schemas]): [string, Variant] => {
      const before = previous?.get(name)
      if (before !== undefined && isCompatible(kind, before.schemas, schemas))
        return [name, extend(before, version, schemas)]
      const renames = listRenames(findLatest(previous, name), version, schemas)
      return [name, { name, schemas, since: version, until: version, additions: [], renames }]
    })
  )
  // A variant is identified by its method's name and its first version. Those that have been replaced or
  // dropped, now or earlier, are kept under a tag that is made of both.
  const retired = Array.from(previous?.values() ?? [])
    .filter(({ name, since }) => current.get(name)?.since !== since)
    .map((variant): [string, Variant] => [`${variant.name}@${variant.since}`, variant])
  return new Map([...current, ...retired])
}

/** Continues a variant in `version`, whose `schemas` are compatible with it. */
const extend = (variant: Variant, version: number, schemas: AnySchemas): Variant => {
  const { additions, schemas: before } = variant
  const hasNewFields = !isUnchanged(toPayloadSignature(before), toPayloadSignature(schemas))
  return {
    ...variant,
    schemas,
    until: version,
    additions: hasNewFields ? [{ version, before }, ...additions] : additions
  }
}

/** The newest variant of a method, even if an earlier version has dropped that method. */
const findLatest = (variants: Variants | undefined, name: string): Variant | undefined =>
  Array.from(variants?.values() ?? [])
    .filter((variant) => variant.name === name)
    .toSorted((a, b) => a.since - b.since)
    .at(-1)

/** The `renames` of the variant that replaces `latest` in `version`. */
const listRenames = (latest: Variant | undefined, version: number, after: AnySchemas): Variant["renames"] => {
  if (latest === undefined) return []
  const { renames, schemas: before } = latest
  const isRename = SignatureChanges.dropsAndAddsFields(toPayloadSignature(before), toPayloadSignature(after))
  return isRename ? [...renames, { version, before, after }] : renames
}

// --- compatible changes -------------------------------------------------------------------------------

/** Whether a method keeps its variant when its Schemas change from `earlier` to `later`. */
const isCompatible = (kind: MethodKind, earlier: AnySchemas, later: AnySchemas): boolean => {
  if (listCodecParts(earlier) !== listCodecParts(later)) return false
  // A query or stream with a hand-written `success` codec and no `error` leaves out the first byte of its
  // answers, which tells a success from an error. The reply of a command always has that byte.
  if (kind !== "command" && isBareAnswer(earlier) !== isBareAnswer(later)) return false
  // We cannot know what a hand-written codec does with a new field, so its Schema must stay the same.
  const isPayloadCompatible = later.codecs?.payload ? isUnchanged : onlyGainsOptionalFields
  const isSuccessCompatible = later.codecs?.success ? isUnchanged : onlyGainsOptionalFields
  return (
    isPayloadCompatible(toPayloadSignature(earlier), toPayloadSignature(later)) &&
    isSuccessCompatible(toSuccessSignature(earlier), toSuccessSignature(later)) &&
    keepsErrors(earlier, later)
  )
}

/**
 * The path of the outermost difference between two payloads, other than an added optional field.
 * `DefinitionCheck` uses it for jobs, which the next version must be able to run.
 */
export const findBreakingChange = (earlier: AnySchemas, later: AnySchemas): string | undefined =>
  SignatureChanges.findBreakingChange(toPayloadSignature(earlier), toPayloadSignature(later))

/**
 * Whether a client with the earlier Schemas can read the later `success` without misreading it. `Versions`
 * asks this before it accepts a command in a variant that has been replaced.
 */
export const hasCompatibleSuccess = (earlier: AnySchemas, later: AnySchemas): boolean =>
  earlier.success === undefined ||
  SignatureChanges.isReadableByEarlier(toSuccessSignature(earlier), toSuccessSignature(later))

/** The parts of a method that have hand-written codecs, such as "payload,success". */
const listCodecParts = ({ codecs = {} }: AnySchemas): string => Object.keys(codecs).toSorted().join()

const toPayloadSignature = (schemas: AnySchemas): Signature =>
  SchemaSignature.of({ payload: payloadOf(schemas) })

/**
 * Besides the Schema, the bytes of a `success` depend on whether its codec is hand-written. So that is
 * recorded as one more part, `codec`. These signatures are only compared, and never stored.
 */
const toSuccessSignature = ({ codecs, success }: AnySchemas): Signature => ({
  codec: String(codecs?.success !== undefined),
  ...(success === undefined ? { success: "none" } : SchemaSignature.of({ success }))
})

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
const listOverlapping = (schemas: AnySchemas, error: AST.AST): ReadonlyArray<Signature> =>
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
