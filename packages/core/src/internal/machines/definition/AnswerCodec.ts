/**
 * Prepares an _answer_, which is the result of a query or an item of a stream, for its caller. A remote
 * caller gets bytes, whose layout must not change, and a caller in this process gets a copy. Both the codec
 * and the copier throw if the answer is invalid.
 */
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import type { Exit } from "../model/Handler.ts"
import { type Format, notBytes } from "./Codecs.ts"
import type { AnySchemas } from "./Machine.ts"
import * as ReplyCodec from "./ReplyCodec.ts"

export interface AnswerCodec {
  readonly encode: (value: unknown) => Uint8Array
  readonly decode: (bytes: Uint8Array) => Exit
}

/**
 * Whether the answers of a query, or the items of a stream, are _bare_: only the bytes of a hand-written
 * codec, without the leading byte of a reply. That saves a copy, and is possible if the method has no
 * `error`.
 */
export const isBareAnswer = ({ codecs, error }: AnySchemas): boolean =>
  codecs?.success !== undefined && error === undefined

/**
 * Returns the codec for what a query's `read` returns, or for the items of a stream. Unless they are bare,
 * they are encoded like the reply to a command. They then have the leading byte even if the method has no
 * `error`, because another release may have added one.
 */
export const make = (schemas: AnySchemas, format: Format): AnswerCodec => {
  if (isBareAnswer(schemas)) {
    const { decode, encode } = schemas.codecs!.success!
    return {
      encode: (value: unknown) => {
        const bytes = encode(value)
        if (!(bytes instanceof Uint8Array)) throw notBytes("success", bytes)
        return bytes
      },
      decode: (bytes: Uint8Array): Exit => ({ isError: false, value: decode(bytes) })
    }
  }
  const { decode, encode } = ReplyCodec.make(schemas, { ...format, ofReply: format.ofAnswer })
  // `read` returns either the answer itself or `{ error }`, and only the error's Schema can tell which it is.
  const isFailure =
    schemas.error && Schema.is(Schema.Struct({ error: schemas.error as Schema.Codec<unknown> }))
  return {
    encode: (value: unknown) =>
      encode(isFailure?.(value) ? { isError: true, value: value.error } : { isError: false, value }),
    decode
  }
}

/**
 * Returns a function that copies what `read` has returned, for a caller in this process. The original may be
 * a part of the state, which the caller must not be able to change.
 *
 * The copy must equal what a remote client would get, so it is checked against the Schema, and lacks the
 * fields that the Schema does not name. In general we encode and decode the value. For plain data, one pass
 * of the Schema's parser has the same result.
 */
export const makeCopier = (
  { codecs, error, success }: AnySchemas,
  { decode, encode }: AnswerCodec
): ((value: unknown) => Exit) => {
  const roundTrip = (value: unknown) => decode(encode(value))
  if (success === undefined || codecs?.success !== undefined || !isPlainData(success.ast)) return roundTrip
  const parse = Schema.decodeSync(success as Schema.Codec<unknown>)
  return (value) => {
    if (error !== undefined && Predicate.hasProperty(value, "error")) return roundTrip(value)
    const copy = parse(value)
    return survivesEncoding(copy) ? { isError: false, value: copy } : roundTrip(copy)
  }
}

/**
 * Whether a Schema describes _plain data_: parsing a value gives what encoding and decoding it would, and the
 * result shares no object with the value. A parser builds new structs and arrays, but passes on a
 * `Uint8Array`, a `Date`, an instance of a class or an `Unknown` as it is.
 */
const isPlainData = (ast: AST.AST): boolean => {
  if (ast.encoding !== undefined) return false
  switch (ast._tag) {
    case "String":
    case "TemplateLiteral":
    case "Number":
    case "BigInt":
    case "Boolean":
    case "Literal":
    case "Enum":
    case "Null":
      return true
    case "Union": {
      // Apart from null, a union must have one member or only string literals. A format may refuse other
      // unions, or confuse their members, as JSON does with 1n and "1".
      const members = ast.types.filter((member) => !AST.isNull(member))
      return (members.length === 1 || members.every(isStringLiteral)) && ast.types.every(isPlainData)
    }
    case "Arrays":
      return [...ast.elements, ...ast.rest].every(isPlainData)
    case "Objects": {
      const keys = ast.indexSignatures.map(({ parameter }) => parameter)
      const values = [...ast.propertySignatures, ...ast.indexSignatures].map(({ type }) => type)
      // A Struct without fields accepts any object as it is.
      return values.length > 0 && [...keys, ...values].every(isPlainData)
    }
    default:
      return false
  }
}

const isStringLiteral = (ast: AST.AST): boolean => AST.isLiteral(ast) && typeof ast.literal === "string"

/**
 * Whether plain data would come back unchanged from both formats. There are two exceptions: the binary format
 * replaces half of a surrogate pair, and JSON turns -0 into 0.
 */
const survivesEncoding = (value: unknown): boolean => {
  if (typeof value === "string") return value.isWellFormed()
  if (Array.isArray(value)) return value.every(survivesEncoding)
  if (Predicate.isObject(value))
    return Object.keys(value).every((key) => key.isWellFormed() && survivesEncoding(value[key]))
  return !Object.is(value, -0)
}
