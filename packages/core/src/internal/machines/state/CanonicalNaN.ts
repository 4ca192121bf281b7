/**
 * Makes an encoder write every `NaN` with the same bits. `SchemaBinary` writes the bits that the number
 * happens to have, and V8 gives the result of `0 % 0` other bits once it has compiled the function. The
 * payload of a timer is part of the digest, so two nodes, or two runs of one node, would seem to differ.
 *
 * A transformation of every number would be slow. So a value is first encoded normally, and again with that
 * transformation only if its bytes may contain a `NaN`. Thousands of fractions nearly always look like that,
 * so snapshots and the answers of queries, whose bytes no two nodes compare, use the plain encoder.
 *
 * So does the digest of a state (see `ShapeDigest`). A `NaN` can stay in a state for ever, so another digest
 * for it would make a node refuse the directory of an earlier release.
 */
import { identity, memoize } from "effect/Function"
import * as AST from "effect/SchemaAST"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { mapEncoded, representationIdOf, schemaOf, withEncoding } from "./AstTools.ts"

/** The bytes are valid only until the next call, which reuses their buffer. */
export type Encode = (value: unknown) => Uint8Array

/** Writes each `NaN` with the bits that it has. */
export const makePlainEncoder = (ast: AST.AST): Encode => {
  const encoder = SchemaBinary.encoder(schemaOf(ast))
  return (value) => encoder.encode(value)
}

export const makeEncoder = (ast: AST.AST): Encode => {
  const plain = makePlainEncoder(ast)
  const canonicalAst = withCanonicalNaN(ast)
  if (canonicalAst === ast) return plain
  /** Compiled at first use, which most encoders never reach. */
  let canonical: Encode | undefined
  return (value) => {
    const bytes = plain(value)
    if (!mayHaveNaN(bytes)) return bytes
    canonical ??= makePlainEncoder(canonicalAst)
    return canonical(value)
  }
}

/**
 * A float64 is little-endian, so a `NaN` ends with a byte from F0 to FF, and then 7F or FF. A false alarm
 * only causes a second encoding.
 */
const mayHaveNaN = (bytes: Uint8Array): boolean => hasExponent(bytes, 0xff) || hasExponent(bytes, 0x7f)

const hasExponent = (bytes: Uint8Array, lastByte: number): boolean => {
  for (let at = bytes.indexOf(lastByte, 7); at >= 0; at = bytes.indexOf(lastByte, at + 1))
    if (bytes[at - 1]! >= 0xf0) return true
  return false
}

/** Returns `ast` itself if it has no number that may be `NaN`. */
const withCanonicalNaN: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  if (ast.encoding !== undefined || !AST.isNumber(ast)) return mapEncoded(ast, withCanonicalNaN)
  return rejectsNaN(ast) ? ast : withEncoding(ast, [new AST.Link(ast, toCanonical)])
})

const finiteChecks: ReadonlySet<unknown> = new Set(["effect/schema/isFinite", "effect/schema/isInt"])

const rejectsNaN = ({ checks }: AST.Number): boolean =>
  checks?.some(({ annotations }) => finiteChecks.has(representationIdOf(annotations))) === true

const toCanonical = SchemaTransformation.transform({
  decode: identity<number>,
  encode: (number) => (Number.isNaN(number) ? NaN : number)
})
