/** The payload of a method in an HTTP request: a JSON body, or the parameters of a URL. */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import * as PayloadLimits from "../machine/PayloadLimits.ts"
import * as ApiError from "./ApiError.ts"

type Field = Schema.Codec<unknown>
type Fields = Readonly<Record<string, Field>>

/** A field with a constructor default can be left out, as in a call of the method. */
const mapFields = (fields: Fields, f: (field: Field) => Schema.Top): Fields =>
  Record.map(fields, (field) =>
    field.ast.context?.isOptional === true || field.ast.context?.constructorDefault !== undefined
      ? Schema.optionalKey(f(field))
      : f(field)
  ) as Fields

export const toBody = (fields: Fields): Fields => mapFields(fields, (field) => field)

/** A URL has only strings, so any other value is written as JSON. */
export const toParameters = (fields: Fields): Fields =>
  mapFields(fields, (field) =>
    isText(SchemaAST.toEncoded(field.ast)) ? field : Schema.fromJsonString(Schema.toCodecJson(field))
  )

const isText = (ast: SchemaAST.AST): boolean =>
  SchemaAST.isUnion(ast)
    ? ast.types.every((member) => SchemaAST.isUndefined(member) || isText(member))
    : SchemaAST.isString(ast) ||
      SchemaAST.isTemplateLiteral(ast) ||
      (SchemaAST.isLiteral(ast) && typeof ast.literal === "string")

const listIssues = SchemaIssue.makeFormatterStandardSchemaV1()

/** The message has the path and what was expected there. */
const toInvalid = (issue: SchemaIssue.Issue): ApiError.ApiError => {
  const { message, path = [] } = listIssues(issue).issues[0]!
  const field = path.map((key) => String(typeof key === "object" ? key.key : key)).join(".")
  return field === "" ? ApiError.make(400, message) : ApiError.make(400, `${field}: ${message}`, field)
}

const makeParser = (schema: Schema.Codec<unknown, unknown>) => {
  const decode = Schema.decodeUnknownEffect(schema)
  return (input: unknown, options?: SchemaAST.ParseOptions) =>
    Effect.mapError(decode(input, options), ({ issue }) => toInvalid(issue))
}

const JsonText = Schema.fromJsonString(Schema.Unknown)

/** From the text of a body to JSON. */
export const parseBody = makeParser(JsonText)

/** From the parameters of a URL to the JSON that a body would have. */
export const makeParameterParser = (fields: Fields) =>
  makeParser(
    Schema.Struct(
      Record.map(fields, ({ ast }) =>
        Schema.optionalKey(isText(SchemaAST.toEncoded(ast)) ? Schema.String : JsonText)
      )
    )
  )

/** From JSON to a valid payload. */
export const makeDecoder = (payload: Schema.Struct<Fields>, options?: SchemaAST.ParseOptions) => {
  const { ast } = Schema.toCodecJson(Schema.Struct(toBody(payload.fields)))
  const decode = makeParser(Schema.make<Field>(PayloadLimits.limitText(ast)))
  const check = PayloadLimits.makeCheck(payload.fields)
  const checkLimits = (value: unknown): Effect.Effect<void, ApiError.ApiError> => {
    try {
      check?.(value)
      return Effect.void
    } catch (cause) {
      return cause instanceof PayloadLimits.LimitExceeded
        ? Effect.fail(ApiError.make(400, cause.message, cause.field))
        : Effect.die(cause)
    }
  }
  return Effect.fnUntraced(function* (json: unknown) {
    // The depth is checked before the Schema recurses, and the digits once it has made numbers of strings.
    yield* checkLimits(json)
    const fields = yield* decode(json, options)
    yield* checkLimits(fields)
    // The method's own Schema adds the defaults, and has the checks that concern several fields.
    return yield* Effect.mapError(payload.makeEffect(fields as Record<string, unknown>), toInvalid)
  })
}

/** For the JSON of a valid payload: fails with 503 if it has an unknown field, which a node of another release may know. */
export const makeExactCheck = (payload: Schema.Struct<Fields>) => {
  const decode = makeDecoder(payload, { onExcessProperty: "error" })
  const refusal = ApiError.make(
    503,
    "A deploy is in progress, and this server does not know a field of the request. It had no effect; try again."
  )
  // A Struct without fields accepts every key.
  const isEmpty = Record.isEmptyReadonlyRecord(payload.fields)
  return (json: unknown): Effect.Effect<unknown, ApiError.ApiError> =>
    isEmpty && Object.keys(json as object).length > 0
      ? Effect.fail(refusal)
      : Effect.mapError(decode(json), () => refusal)
}

/** Names the field that takes the most of `json`, which may be cut off and so cannot be parsed. */
export const toTooLarge = (json: string, message: string): ApiError.ApiError => {
  let largest: { readonly field?: string; readonly length: number } = { length: 0 }
  let [depth, field, start] = [0, undefined as string | undefined, 0]
  for (const { 0: token, index } of json.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|[[\]{},]/g)) {
    if (token === "{" || token === "[") depth++
    else if (token === "}" || token === "]") depth--
    else if (depth === 1 && token === ",") field = undefined
    else if (depth === 1 && field === undefined) [field, start] = [token.slice(1, -1).slice(0, 100), index]
    const length = index + token.length - start
    if (field !== undefined && length > largest.length) largest = { field, length }
  }
  return ApiError.make(
    413,
    largest.field === undefined ? message : `${largest.field}: ${message}`,
    largest.field
  )
}
