/**
 * A binary codec that preserves _lone surrogates_, which are halves of UTF-16 surrogate pairs. `StateCodec`
 * and `ShapeDigest` encode values with it.
 *
 * A handler can easily make such a string, for example with `"😀".slice(0, 1)`. `SchemaBinary` writes strings
 * as UTF-8, which replaces a lone surrogate with U+FFFD. A node that restored such a snapshot would have a
 * different state than the others, and two keys of a map could become one.
 *
 * Escaping every string would be slow. So a value is first encoded normally, and only if its bytes contain
 * U+FFFD is it encoded again, with escapes.
 */
import * as Bytes from "effect/Bytes"
import { memoize } from "effect/Function"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import { mapEncoded, schemaOf, withEncoding } from "./AstTools.ts"
import { type Encode, makePlainEncoder } from "./CanonicalNaN.ts"

export const makeCodec = (ast: AST.AST): BinaryCodec.BinaryCodec<unknown> => {
  const plain = toCodec(ast)
  const escaping = toCodec(withEscapedStrings(ast))
  return {
    encode: (value) => {
      const bytes = plain.encode(value)
      return hasReplacementCharacter(bytes)
        ? Bytes.concat([Uint8Array.of(escapedPrefix), escaping.encode(value)])
        : bytes
    },
    decode: (bytes) => (bytes[0] === escapedPrefix ? escaping.decode(bytes.subarray(1)) : plain.decode(bytes))
  }
}

/** Like `BinaryCodec.fromSchema`, but a `NaN` keeps its bits (see `CanonicalNaN`). */
const toCodec = (ast: AST.AST): BinaryCodec.BinaryCodec<unknown> => {
  let encode: Encode | undefined
  return {
    ...BinaryCodec.fromSchema(schemaOf(ast)),
    encode: (value) => {
      encode ??= makePlainEncoder(ast)
      return encode(value).slice()
    }
  }
}

/**
 * The first byte of a value that was encoded with escapes. A plain `SchemaBinary` frame begins with its
 * length, which is never 0.
 */
const escapedPrefix = 0

/**
 * Whether the bytes contain EF BF BD, which is U+FFFD in UTF-8. A false alarm only causes a second encoding.
 */
const hasReplacementCharacter = (bytes: Uint8Array): boolean => {
  for (let at = bytes.indexOf(0xef); at >= 0; at = bytes.indexOf(0xef, at + 1))
    if (bytes[at + 1] === 0xbf && bytes[at + 2] === 0xbd) return true
  return false
}

/**
 * Returns a Schema for the same values that escapes every string when it encodes, including the keys of
 * Records.
 */
const withEscapedStrings: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  const isPlainString = ast.encoding === undefined && (AST.isString(ast) || AST.isTemplateLiteral(ast))
  if (!isPlainString) return mapEncoded(ast, withEscapedStrings, withEscapedStrings)
  // If the string is a field, its context says whether it is optional and has its field id, so it must be
  // kept.
  const escapedString = new AST.String(undefined, undefined, undefined, ast.context)
  return withEncoding(ast, [new AST.Link(escapedString, escapes)])
})

/**
 * An escape is U+FFFD followed by the four hexadecimal digits of a code unit. A real U+FFFD is escaped too,
 * so that it cannot be mistaken for the start of an escape. With the flag `u`, `\p{Surrogate}` does not match
 * the halves of a complete pair.
 */
const escapes = SchemaTransformation.transform({
  decode: (text: string) =>
    text.replace(/\uFFFD(.{4})/g, (_, digits: string) => String.fromCharCode(parseInt(digits, 16))),
  encode: (text) =>
    text.replace(/[\p{Surrogate}\uFFFD]/gu, (unit) => `\uFFFD${unit.charCodeAt(0).toString(16)}`)
})
