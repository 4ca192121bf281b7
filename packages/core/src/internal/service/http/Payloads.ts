/**
 * Decodes and validates the JSON payload of a command or query, for the admin API and for `@effect-raft/web`.
 * The JSON is untrusted, so it is also checked against `PayloadLimits`, such as the maximum depth. A bad
 * payload fails with an `Invalid` that describes its first problem.
 */
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as SchemaIssue from "effect/SchemaIssue"
import * as PayloadLimits from "../../machines/definition/PayloadLimits.ts"

type Field = Schema.Codec<unknown>

export interface Invalid {
  readonly message: string
  /**
   * The path of the offending field, such as "items.0.count". Absent if the problem is with the whole input.
   */
  readonly field?: string
}

/** Effect's own message for an unknown field does not say which fields there are. */
const describeUnknownField = (known: ReadonlyArray<string>): string =>
  known.length === 0
    ? "Unknown field; expected no fields"
    : `Unknown field; expected one of: ${known.join(", ")}`

const listIssues = SchemaIssue.makeFormatterStandardSchemaV1({
  leafHook: (issue) =>
    issue._tag === "UnexpectedKey" && SchemaAST.isObjects(issue.ast)
      ? describeUnknownField(issue.ast.propertySignatures.map(({ name }) => String(name)))
      : SchemaIssue.defaultLeafHook(issue)
})

/** Describes the first problem: its path, and what was expected there. */
const toInvalid = (issue: SchemaIssue.Issue): Invalid => {
  const { message, path = [] } = listIssues(issue).issues[0]!
  const field = path.map((key) => String(typeof key === "object" ? key.key : key)).join(".")
  return field === "" ? { message } : { message: `${field}: ${message}`, field }
}

/** Creates a decoder for any Schema, which fails with an `Invalid`. It does not check `PayloadLimits`. */
export const makeParser = (schema: Schema.Codec<unknown, unknown>) => {
  const decode = Schema.decodeUnknownEffect(schema)
  return (input: unknown, options?: SchemaAST.ParseOptions) =>
    Effect.mapErrorEager(decode(input, options), ({ issue }) => toInvalid(issue))
}

/**
 * Creates the function that turns JSON into a valid input for a method with this payload.
 *
 * A field with a constructor default is optional, and stays absent from the result if the JSON lacks it. The
 * default is not filled in here, because it may have a different value when the call is retried.
 */
export const makeDecoder = (
  payload: Schema.Struct<Record<string, Field>>,
  options?: SchemaAST.ParseOptions
) => {
  const inputFields = Record.map(payload.fields, (field) =>
    field.ast.context?.constructorDefault === undefined ? field : Schema.optionalKey(field)
  )
  const { ast } = Schema.toCodecJson(Schema.Struct(inputFields))
  const decode = makeParser(Schema.make<Field>(PayloadLimits.limitText(ast)))
  const throwIfOverLimit = PayloadLimits.makeCheck(payload.fields)
  // `decode` checks each field by itself. A check that spans several fields is only on the original Schema,
  // or on its class, so such a payload must also pass through its constructor.
  const mayCheckSeveralFields =
    payload.ast._tag !== "Objects" || (payload.ast.checks ?? payload.ast.encodingChecks) !== undefined
  const checkLimits = (value: unknown): Effect.Effect<void, Invalid> => {
    try {
      throwIfOverLimit?.(value)
      return Effect.void
    } catch (cause) {
      return cause instanceof PayloadLimits.LimitExceeded
        ? Effect.fail({ message: cause.message, field: cause.field })
        : Effect.die(cause)
    }
  }
  return Effect.fnUntraced(function* (json: unknown) {
    // The limits are checked twice. The depth must be checked before the Schema recurses, but the digits of a
    // big number can be checked only after the Schema has parsed it from a string.
    yield* checkLimits(json)
    const fields = yield* decode(json, options)
    yield* checkLimits(fields)
    if (mayCheckSeveralFields)
      yield* Effect.mapErrorEager(payload.makeEffect(fields as Record<string, unknown>), toInvalid)
    if (!Record.isEmptyRecord(inputFields)) return fields as object
    // A Struct without fields accepts and keeps every key of its input, whatever the options say.
    const [field] = Object.keys(fields as object)
    if (field === undefined || options?.onExcessProperty !== "error") return {}
    return yield* Effect.fail<Invalid>({ message: `${field}: ${describeUnknownField([])}`, field })
  })
}
