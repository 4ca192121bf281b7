/**
 * Keeps half of a surrogate pair in a snapshot. A handler makes one with `"😀".slice(0, 1)`, and
 * `SchemaBinary` writes UTF-8, which replaces it with U+FFFD. A restored node would have a different state
 * than the others, and two keys could become one.
 *
 * A transformation of every string is slow, so only a value whose bytes contain U+FFFD is encoded again, with
 * escapes.
 */
import * as Bytes from "effect/Bytes"
import { memoize } from "effect/Function"
import * as AST from "effect/SchemaAST"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import { mapEncoded, schemaOf, withEncoding } from "./StateShape.ts"

export const makeCodec = (ast: AST.AST): BinaryCodec.BinaryCodec<unknown> => {
  const plain = BinaryCodec.fromSchema(schemaOf(ast))
  const exact = BinaryCodec.fromSchema(schemaOf(escaped(ast)))
  return {
    encode: (value) => {
      const bytes = plain.encode(value)
      return hasReplacement(bytes) ? Bytes.concat([Uint8Array.of(escapedMark), exact.encode(value)]) : bytes
    },
    decode: (bytes) => (bytes[0] === escapedMark ? exact.decode(bytes.subarray(1)) : plain.decode(bytes))
  }
}

/**
 * The first byte of a value with escapes. A plain frame of `SchemaBinary` begins with its length, which is
 * never 0.
 */
const escapedMark = 0

/** Whether the bytes contain U+FFFD in UTF-8. */
const hasReplacement = (bytes: Uint8Array): boolean => {
  for (let at = bytes.indexOf(0xef); at >= 0; at = bytes.indexOf(0xef, at + 1))
    if (bytes[at + 1] === 0xbf && bytes[at + 2] === 0xbd) return true
  return false
}

const escaped: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST =>
  ast.encoding === undefined && (AST.isString(ast) || AST.isTemplateLiteral(ast))
    ? // The context has the optionality and id of a field.
      withEncoding(ast, [new AST.Link(new AST.String(undefined, undefined, undefined, ast.context), escapes)])
    : mapEncoded(ast, escaped, escaped)
)

/** An escape is U+FFFD and the four hexadecimal digits of a code unit. */
const escapes = SchemaTransformation.transform({
  decode: (text: string) =>
    text.replace(/\uFFFD(.{4})/g, (_, digits: string) => String.fromCharCode(parseInt(digits, 16))),
  encode: (text) =>
    text.replace(/[\p{Surrogate}\uFFFD]/gu, (unit) => `\uFFFD${unit.charCodeAt(0).toString(16)}`)
})
