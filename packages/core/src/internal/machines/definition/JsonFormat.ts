/**
 * The payloads, replies and answers of a SQL machine are their Schema's JSON. Such a machine has no versions,
 * so the reader may have different Schemas than the writer. JSON names its fields and types, where the binary
 * format would be misread.
 */
import { memoize } from "effect/Function"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as AST from "effect/SchemaAST"
import type { BinaryCodec } from "../../../BinaryCodec.ts"
import { mapChildren, schemaOf, withEncoding } from "../state/StateShape.ts"
import type { PlainSchema } from "./Definition.ts"
import * as PayloadLimits from "./PayloadLimits.ts"
import type { PlainStruct } from "./Classes.ts"

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { fatal: true })

/**
 * Effect writes `undefined` as `null`. In an optional field that may also be null, "leave it" would arrive as
 * "clear it".
 */
const omitUndefined: (ast: AST.AST) => AST.AST = memoize((ast: AST.AST): AST.AST => {
  const isOptional = AST.isUnion(ast) && ast.context?.isOptional === true
  const rebuilt = mapChildren(ast, isOptional ? keepUndefined : omitUndefined)
  const links = ast.encoding?.map(({ to, transformation }) => new AST.Link(omitUndefined(to), transformation))
  return links === undefined ? rebuilt : withEncoding(rebuilt, links)
})

/** `JSON.stringify` leaves out a field that is still `undefined`. */
const keepUndefined = (member: AST.AST): AST.AST => {
  if (AST.isUndefined(member)) return Schema.Undefined.ast
  return AST.isUnion(member) && member.encoding === undefined
    ? mapChildren(member, keepUndefined)
    : omitUndefined(member)
}

const toJsonAst = (schema: PlainSchema): AST.AST =>
  omitUndefined(Schema.toCodecJson(schema as Schema.Codec<unknown>).ast)

/** Large enough for a document of 64 Ki characters, each of which may take three bytes. */
const scratch = new Uint8Array(3 * 64 * 1024)

/** The bytes are valid until the next call. Allocating a buffer takes longer than encoding a short text. */
const toBorrowedBytes = (text: string): Uint8Array =>
  3 * text.length <= scratch.byteLength
    ? scratch.subarray(0, encoder.encodeInto(text, scratch).written)
    : encoder.encode(text)

/** The codec of a reply or an answer. It ignores unknown fields, and is compiled at first use. */
const ofBorrowedValue = (schema: PlainSchema): BinaryCodec<unknown> => {
  let encode: ((value: unknown) => unknown) | undefined
  let decode: ((json: unknown) => unknown) | undefined
  // A release in which the method has no reply sends no bytes.
  const absent = AST.isObjects(schema.ast) ? "{}" : "null"
  return {
    encode: (value) => {
      encode ??= Schema.encodeSync(schemaOf(toJsonAst(schema)))
      return toBorrowedBytes(JSON.stringify(encode(value)) ?? "")
    },
    decode: (bytes) => {
      decode ??= Schema.decodeSync(schemaOf(toJsonAst(schema)))
      return decode(JSON.parse(bytes.byteLength === 0 ? absent : decoder.decode(bytes)))
    }
  }
}

const hasDefault = ({ ast }: Schema.Top): boolean => ast.context?.constructorDefault !== undefined

/**
 * From JSON to a payload. A caller of an earlier release leaves out a new field, which then gets its
 * constructor default.
 */
const makePayloadDecoder = (
  payload: PlainStruct,
  options: AST.ParseOptions | undefined
): ((json: object) => object) => {
  const fields = Object.values(payload.fields)
  // A Struct without fields keeps every key, and `_tag` or `~caller` would replace the method or its caller.
  if (fields.length === 0)
    return (json) => {
      const [key] = Object.keys(json)
      if (options?.onExcessProperty === "error" && key !== undefined)
        throw new Error(`unknown field ${JSON.stringify(key)}`)
      return {}
    }
  const compile = (schema: PlainSchema) =>
    Schema.decodeSync(schemaOf(PayloadLimits.limitText(toJsonAst(schema))), options) as (
      json: object
    ) => PlainStruct["Type"]
  if (!fields.some(hasDefault)) return compile(payload)
  const decode = compile(
    Schema.Struct(
      Record.map(payload.fields, (field) => (hasDefault(field) ? Schema.optionalKey(field) : field))
    )
  )
  return (json) => payload.make(decode(json))
}

const ofPayload = (payload: PlainStruct, options?: AST.ParseOptions): BinaryCodec<object> => {
  const decode = makePayloadDecoder(payload, options)
  const checkLimits = PayloadLimits.makeCheck(payload.fields)
  return {
    encode:
      Object.keys(payload.fields).length === 0
        ? () => toBorrowedBytes("{}")
        : ofBorrowedValue(payload).encode,
    decode: (bytes) => {
      const json: unknown = JSON.parse(decoder.decode(bytes))
      if (!Predicate.isObject(json)) throw new SyntaxError("the payload must be a JSON object")
      // The depth is checked before the Schema recurses, and the digits once it has made numbers of strings.
      checkLimits?.(json)
      const decoded = decode(json)
      checkLimits?.(decoded)
      return decoded
    }
  }
}

/** Ignores unknown fields, as a web server does. */
export const lenient = { ofPayload, ofBorrowedValue, ofError: ofBorrowedValue }

/** Refuses a payload with an unknown field, at any depth. */
export const exact = {
  ...lenient,
  ofPayload: (payload: PlainStruct) => ofPayload(payload, { onExcessProperty: "error" })
}
