/** Validates the JSON of a payload, for the admin API and for `@effect-raft/web`. */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import * as PayloadLimits from "../../machines/definition/PayloadLimits.ts"

type Field = Schema.Codec<unknown>

export interface Invalid {
  readonly message: string
  /** A path, such as "items.0.count". */
  readonly field?: string
}

const listIssues = SchemaIssue.makeFormatterStandardSchemaV1()

/** The message has the path and what was expected there. */
const toInvalid = (issue: SchemaIssue.Issue): Invalid => {
  const { message, path = [] } = listIssues(issue).issues[0]!
  const field = path.map((key) => String(typeof key === "object" ? key.key : key)).join(".")
  return field === "" ? { message } : { message: `${field}: ${message}`, field }
}

export const makeParser = (schema: Schema.Codec<unknown, unknown>) => {
  const decode = Schema.decodeUnknownEffect(schema)
  return (input: unknown, options?: SchemaAST.ParseOptions) =>
    Effect.mapErrorEager(decode(input, options), ({ issue }) => toInvalid(issue))
}

/**
 * From JSON to a valid input of the method. It lacks the constructor's defaults, which may differ in a retry.
 */
export const makeDecoder = (
  payload: Schema.Struct<Record<string, Field>>,
  options?: SchemaAST.ParseOptions
) => {
  const input = Record.map(payload.fields, (field) =>
    field.ast.context?.constructorDefault === undefined ? field : Schema.optionalKey(field)
  )
  const { ast } = Schema.toCodecJson(Schema.Struct(input))
  const decode = makeParser(Schema.make<Field>(PayloadLimits.limitText(ast)))
  const check = PayloadLimits.makeCheck(payload.fields)
  // Only the method's own Schema has such checks, or its class.
  const mayCheckSeveralFields =
    payload.ast._tag !== "Objects" || (payload.ast.checks ?? payload.ast.encodingChecks) !== undefined
  const checkLimits = (value: unknown): Effect.Effect<void, Invalid> => {
    try {
      check?.(value)
      return Effect.void
    } catch (cause) {
      return cause instanceof PayloadLimits.LimitExceeded
        ? Effect.fail({ message: cause.message, field: cause.field })
        : Effect.die(cause)
    }
  }
  return Effect.fnUntraced(function* (json: unknown) {
    // The depth is checked before the Schema recurses, and the digits once it has made numbers of strings.
    yield* checkLimits(json)
    const fields = yield* decode(json, options)
    yield* checkLimits(fields)
    if (mayCheckSeveralFields)
      yield* Effect.mapErrorEager(payload.makeEffect(fields as Record<string, unknown>), toInvalid)
    // A Struct without fields keeps every key.
    return Record.isEmptyRecord(input) ? {} : (fields as object)
  })
}
