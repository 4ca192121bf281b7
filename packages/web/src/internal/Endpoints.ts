/**
 * Builds the `HttpApi` endpoints of a contract, for `MachineHttp.group`, which documents the routes and gives
 * them their types. OpenAPI and the typed client are derived from these endpoints. `HttpHandlers` and
 * `SocketHandler` implement them.
 *
 * Typed clients load this file, also in browsers, so it must not import any server code.
 */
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

/** The status of a declared error that has no `httpApiStatus` annotation. */
const defaultErrorStatus = { command: 409, query: 404 }

/**
 * The name of the WebSocket's endpoint. It is part of the group, so that the group's prefix and middleware
 * apply to it.
 */
export const socket = "~socket"

const commandHeaders = {
  "idempotency-key": Schema.optionalKey(
    Schema.String.annotate({ description: "A random UUID. A retry with the same key gets the first reply." })
  )
}

/** All endpoints of a contract, under the path `/<id>`. */
export const make = (
  id: string,
  { commands = {}, queries = {} }: Contract
): ReadonlyArray<HttpApiEndpoint.Top> =>
  [
    HttpApiEndpoint.get(socket, `/${id}`, { error: Errors.schemas }).annotate(OpenApi.Exclude, true),
    ...Object.entries(commands).map(([name, method]) => makeCommandEndpoint(id, name, method)),
    ...Object.entries(queries).flatMap(([name, method]) => makeQueryEndpoints(id, name, method))
  ] as never

const makeCommandEndpoint = (id: string, name: string, method: Method) => {
  const payload = Schema.Struct(toBodyFields(payloadOf(method).fields))
  const results = toResults(method, defaultErrorStatus.command)
  return HttpApiEndpoint.post(name, `/${id}/${name}`, { headers: commandHeaders, payload, ...results })
}

/** A query has one endpoint for a single answer, and one that streams its answers as server-sent events. */
const makeQueryEndpoints = (id: string, name: string, method: Method) => {
  const { fields } = payloadOf(method)
  const payload = Record.isEmptyReadonlyRecord(fields) ? undefined : toUrlParameters(fields)
  const { error, success } = toResults(method, defaultErrorStatus.query)
  const events = HttpApiSchema.StreamSse({ data: success, error: toStreamError(method) })
  return [
    HttpApiEndpoint.get(name, `/${id}/${name}`, { payload, success, error }),
    HttpApiEndpoint.get(`${name}.changes`, `/${id}/${name}/changes`, { payload, success: events, error })
  ]
}

/**
 * A method's payload as a Schema with `fields`. A contract may give such a Schema, only its fields, or
 * nothing.
 */
export const payloadOf = ({ payload = {} }: Method) =>
  (Schema.isSchema(payload) ? payload : Schema.Struct(payload)) as unknown as Schema.Struct<Fields>

/**
 * Gives each field of a payload the Schema that it has in a request. An optional field stays optional. A
 * field with a constructor default becomes optional, because a direct call of the method may leave it out
 * too.
 */
const toRequestFields = (fields: Fields, convert: (field: Field) => Schema.Top): Fields =>
  Record.map(fields, (field) => {
    const { context } = field.ast
    const mayBeOmitted = context?.isOptional === true || context?.constructorDefault !== undefined
    return mayBeOmitted ? Schema.optionalKey(convert(field)) : convert(field)
  }) as Fields

const toBodyFields = (fields: Fields): Fields => toRequestFields(fields, (field) => field)

/** A URL has only strings, so any other value is written as JSON. */
const toUrlParameters = (fields: Fields): Fields =>
  toRequestFields(fields, (field) =>
    isText(field.ast) ? field : Schema.fromJsonString(Schema.toCodecJson(field))
  )

/**
 * Whether every value of a field is a string in JSON, as a `Date` is. In a URL, such a field is written
 * without quotes.
 */
export const isText = (ast: SchemaAST.AST): boolean => {
  const encoded = SchemaAST.toEncoded(ast)
  // Check the members of a union before they are converted to JSON. That conversion would turn the
  // `undefined` of an optional field into `null`, and an optional string would no longer count as text.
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

/**
 * The Schemas of a method's responses. Besides its declared errors, each method can fail with any `ApiError`.
 */
const toResults = ({ error, success }: Method, defaultStatus: number) => {
  const declaredErrors = error === undefined ? [] : toErrorSchemas(error.ast, defaultStatus)
  return {
    success: (success ?? HttpApiSchema.NoContent) as unknown as Schema.Top,
    error: [...Errors.schemas, ...declaredErrors]
  }
}

/**
 * Turns a declared error into Schemas that each have an HTTP status. `HttpApi` takes only one status from a
 * Schema, so a union is split into its members, which may have different ones. A union stays whole if it has
 * a status of its own, or an encoding, which its members would lack.
 */
const toErrorSchemas = (ast: SchemaAST.AST, defaultStatus: number): ReadonlyArray<Schema.Top> => {
  const ownStatus = SchemaAST.resolve(ast)?.httpApiStatus ?? ast.context?.annotations?.httpApiStatus
  if (ownStatus !== undefined) return [Schema.make(ast)]
  if (SchemaAST.isUnion(ast) && ast.encoding === undefined)
    return ast.types.flatMap((member) => toErrorSchemas(member, defaultStatus))
  return [HttpApiSchema.status(defaultStatus)(Schema.make<Schema.Top>(ast))]
}

/** The Schema of all errors that can end the event stream of a query. */
export const toStreamError = (method: Method) =>
  Schema.Union(toResults(method, defaultErrorStatus.query).error)
