/**
 * What the encoder (`StateCodec`) and the decoder (`StateDecoder`) of a state must agree on. A large state is
 * written as nested _containers_ (Structs, Tuples and collections), whose contents are _pieces_: values that
 * are encoded in one call. This file has the codecs for the pieces, and finds the container that a stored id
 * stands for.
 */
import { identity, memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import type { BinaryCodec } from "../../../BinaryCodec.ts"
import { mapEncoded, schemaOf, withEncoding } from "./AstTools.ts"
import * as LoneSurrogates from "./LoneSurrogates.ts"
import * as Shape from "./StateShape.ts"

/**
 * A codec whose `encode` also throws if `decode` rejects the bytes, for example because a value is nested too
 * deeply. A snapshot that cannot be decoded would stop every node that starts from it.
 */
const verified = <A>({ decode, encode }: BinaryCodec<A>): BinaryCodec<A> => ({
  encode: (value) => {
    const bytes = encode(value)
    decode(bytes)
    return bytes
  },
  decode
})

/**
 * The codec for a value that is encoded in one piece. Unlike plain `SchemaBinary`, it preserves lone
 * surrogates and the order of Records.
 */
export const makeCodec = memoize((ast: AST.AST) => verified(LoneSurrogates.makeCodec(keepRecordOrder(ast))))

/** The codec for an array of some of a collection's items. */
export const makeBatchCodec = memoize(({ item }: Shape.Collection) =>
  makeCodec(Schema.Array(schemaOf(item)).ast)
)

/**
 * Returns a Schema for the same values that encodes every Record as a list of entries, which preserves the
 * order of its keys. `SchemaBinary` would sort them. A handler that takes the first of `Object.entries` would
 * then get a different entry on a node that has restored a snapshot.
 */
const keepRecordOrder: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  const rebuilt = mapEncoded(ast, keepRecordOrder)
  // Only a plain Record is changed: an object without a transformation or named fields, and with one index
  // signature.
  if (ast.encoding !== undefined || !AST.isObjects(rebuilt) || rebuilt.propertySignatures.length > 0)
    return rebuilt
  const [index, ...others] = rebuilt.indexSignatures
  if (index === undefined || others.length > 0) return rebuilt
  const entry = Schema.Tuple([Schema.String, schemaOf(AST.toEncoded(index.type))])
  // The entries are wrapped in a Struct, so that a union can still tell the Record from an Array.
  const { propertySignatures } = Schema.Struct({ entries: Schema.Array(entry) }).ast
  // If the Record is a field, its context says whether it is optional and has its field id, so it must be
  // kept.
  const stored = new AST.Objects(propertySignatures, [], undefined, undefined, undefined, ast.context)
  return withEncoding(rebuilt, [new AST.Link(stored, asEntries)])
})

const asEntries = SchemaTransformation.transform({
  decode: ({ entries }: { readonly entries: ReadonlyArray<readonly [string, unknown]> }): object =>
    Object.fromEntries(entries),
  encode: (record) => ({ entries: Object.entries(record) })
})

/** A container that a Schema describes, either directly or inside unions and transformations. */
interface FoundContainer {
  readonly container: Shape.Container
  /**
   * Turns an assembled container into a value of that Schema, by running the checks and transformations from
   * the inside out. Throws if one of them rejects the value.
   */
  readonly finish: (value: unknown) => unknown
}

/**
 * Finds the first container with this id that a value of the Schema can be. This is how the decoder
 * interprets an `Open` frame.
 */
export const findContainer = (ast: AST.AST, id: string): FoundContainer | undefined => {
  const shape = Shape.of(ast)
  switch (shape._tag) {
    case "Opaque":
      return undefined
    case "Transformed":
      return withOuterFinish(findContainer(shape.inner, id), shape.wrap)
    case "Choice": {
      const inMembers = shape.members.map((member) => findContainer(member, id))
      return withOuterFinish(inMembers.find(Boolean), makeChecker(ast))
    }
    case "Collection":
    case "Fields":
      return shape.id === id ? { container: shape, finish: makeChecker(ast) } : undefined
  }
}

const withOuterFinish = (
  found: FoundContainer | undefined,
  outer: FoundContainer["finish"]
): FoundContainer | undefined =>
  found && { container: found.container, finish: (value) => outer(found.finish(value)) }

/**
 * Returns a function that runs only the Schema's own checks, and not those of its children. It returns its
 * argument, or throws.
 */
const makeChecker = memoize(({ checks }: AST.AST): FoundContainer["finish"] =>
  checks === undefined ? identity : Schema.decodeSync(Schema.Unknown.check(...checks))
)
