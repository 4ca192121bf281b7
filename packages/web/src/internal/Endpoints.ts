/** The HTTP endpoints of a contract. Typed clients load this file, so it imports nothing of a node. */
import type { Contract, Method } from "@effect-raft/core/Contract"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Errors from "./Errors.ts"

type Field = Schema.Codec<unknown>
type Fields = Readonly<Record<string, Field>>

export const payloadOf = ({ payload = {} }: Method) =>
  (Schema.isSchema(payload) ? payload : Schema.Struct(payload)) as unknown as Schema.Struct<Fields>

/** A field with a constructor default can be left out, as in a call of the method. */
const mapFields = (fields: Fields, f: (field: Field) => Schema.Top): Fields =>
  Record.map(fields, (field) =>
    field.ast.context?.isOptional === true || field.ast.context?.constructorDefault !== undefined
      ? Schema.optionalKey(f(field))
      : f(field)
  ) as Fields

const toBody = (fields: Fields): Fields => mapFields(fields, (field) => field)

/**
 * Whether each value of a field is a string in JSON, as a `Date` is. Such a parameter of a URL needs no
 * quotes.
 */
export const isText = (ast: SchemaAST.AST): boolean => {
  const encoded = SchemaAST.toEncoded(ast)
  // The members are asked one by one, because in JSON the `undefined` of an optional field is `null`.
  if (SchemaAST.isUnion(encoded))
    return encoded.types.every((member) => SchemaAST.isUndefined(member) || isText(member))
  if (SchemaAST.isEnum(encoded)) return encoded.enums.every(([, value]) => typeof value === "string")
  const json = SchemaAST.toEncoded(Schema.toCodecJson(Schema.make<Schema.Top>(encoded)).ast)
  return (
    SchemaAST.isString(json) ||
    SchemaAST.isTemplateLiteral(json) ||
    (SchemaAST.isLiteral(json) && typeof json.literal === "string")
  )
}

/** A URL has only strings, so any other value is written as JSON. */
const toParameters = (fields: Fields): Fields =>
  mapFields(fields, (field) => (isText(field.ast) ? field : Schema.fromJsonString(Schema.toCodecJson(field))))

/** `HttpApi` takes one status from each Schema, so the members of a union are listed. */
const withStatus = (ast: SchemaAST.AST, status: number): ReadonlyArray<Schema.Top> => {
  if ((SchemaAST.resolve(ast)?.httpApiStatus ?? ast.context?.annotations?.httpApiStatus) !== undefined)
    return [Schema.make(ast)]
  return SchemaAST.isUnion(ast) && ast.encoding === undefined
    ? ast.types.flatMap((member) => withStatus(member, status))
    : [HttpApiSchema.status(status)(Schema.make<Schema.Top>(ast))]
}

const toResults = ({ error, success }: Method, status: number) => ({
  success: (success ?? HttpApiSchema.NoContent) as unknown as Schema.Top,
  error: [...Errors.schemas, ...(error === undefined ? [] : withStatus(error.ast, status))]
})

/** What can end the live query of `method`. */
export const toStreamError = (method: Method) => Schema.Union(toResults(method, 404).error)

const headers = {
  "idempotency-key": Schema.optionalKey(
    Schema.String.annotate({ description: "A random UUID. A retry with the same key gets the first reply." })
  )
}

/** The socket is an endpoint of the group, so that the group's prefix and middleware apply to it. */
export const socket = "~socket"

export const make = (
  id: string,
  { commands = {}, queries = {} }: Contract
): ReadonlyArray<HttpApiEndpoint.Top> =>
  [
    HttpApiEndpoint.get(socket, `/${id}`, { error: Errors.schemas }).annotate(OpenApi.Exclude, true),
    ...Object.entries(commands).map(([name, method]) => {
      const payload = Schema.Struct(toBody(payloadOf(method).fields))
      return HttpApiEndpoint.post(name, `/${id}/${name}`, { headers, payload, ...toResults(method, 409) })
    }),
    ...Object.entries(queries).flatMap(([name, method]) => {
      const { fields } = payloadOf(method)
      const payload = Record.isEmptyReadonlyRecord(fields) ? undefined : toParameters(fields)
      const { error, success } = toResults(method, 404)
      const events = HttpApiSchema.StreamSse({ data: success, error: toStreamError(method) })
      return [
        HttpApiEndpoint.get(name, `/${id}/${name}`, { payload, success, error }),
        HttpApiEndpoint.get(`${name}.changes`, `/${id}/${name}/changes`, { payload, success: events, error })
      ]
    })
  ] as never
