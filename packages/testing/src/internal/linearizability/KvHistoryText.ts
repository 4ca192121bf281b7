/**
 * Converts the operation history of a key-value store to and from text, so that it can be recorded by one
 * program and checked against `KvModel` by another. Decoding fails at the first malformed line.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Stream from "effect/Stream"
import * as Ndjson from "effect/encoding/Ndjson"
import type { Outcome } from "./History.ts"
import type { KvInput, KvOperation, KvOutput } from "./KvModel.ts"

/** The fields of a `Line` that `findLineProblem` reads. */
interface LineFields {
  readonly op: KvInput["op"]
  readonly value?: string
  readonly output?: KvOutput
  readonly call_ns: number
  readonly return_ns: number
  readonly status: "ok" | "fail" | "unknown"
}

/** Returns a message if the fields of a line do not fit together. */
const findLineProblem = ({
  op,
  value,
  output,
  call_ns,
  return_ns,
  status
}: LineFields): string | undefined => {
  if (return_ns < call_ns) return "return_ns must not be before call_ns"
  const needsValue = op === "put" || op === "append" || op === "cas"
  if (needsValue && value === undefined) return `a ${op} needs a value`
  if (status !== "ok") return undefined
  if (op === "get" && (output === undefined || typeof output === "boolean")) {
    return "a successful get needs an output: a string or null"
  }
  if (op === "cas" && typeof output !== "boolean") return "a successful cas needs an output: true or false"
  return op === "delete" && typeof output === "string"
    ? "the output of a delete must be true, false or null"
    : undefined
}

/**
 * A history as text has one line for each operation, with a JSON object like the following.
 * `docs/concepts/linearizability.md` describes the fields.
 *
 * ```text
 * {"client":1,"op":"cas","key":"k","value":"v","expected":"e","output":true,"call_ns":1,"return_ns":2,"status":"ok"}
 * ```
 */
const Line = Schema.Struct({
  client: Schema.Int,
  op: Schema.Literals(["get", "put", "append", "cas", "delete"]),
  key: Schema.String,
  /** For put, append and cas. */
  value: Schema.optionalKey(Schema.String),
  /** For cas: the expected value; `null` or absent means that the key must not exist. */
  expected: Schema.optionalKey(Schema.NullOr(Schema.String)),
  /**
   * For a successful get: the value or `null`. For cas: whether the value was replaced. For delete: whether
   * the key existed.
   */
  output: Schema.optionalKey(Schema.NullOr(Schema.Union([Schema.String, Schema.Boolean]))),
  call_ns: Schema.Finite,
  return_ns: Schema.Finite,
  status: Schema.Literals(["ok", "fail", "unknown"])
}).check(Schema.makeFilter(findLineProblem))
type Line = typeof Line.Type

const fromLine = (line: Line): KvOperation => ({
  client: line.client,
  input: inputOf(line),
  callNanos: line.call_ns,
  returnNanos: line.return_ns,
  outcome: outcomeOf(line)
})

const inputOf = ({ op, key, value = "", expected = null }: Line): KvInput => {
  switch (op) {
    case "get":
    case "delete":
      return { op, key }
    case "put":
    case "append":
      return { op, key, value }
    case "cas":
      return { op, key, value, expected }
  }
}

const outcomeOf = ({ status, output = null }: Line): Outcome<KvOutput> => {
  if (status === "ok") return { _tag: "Ok", output }
  return { _tag: status === "fail" ? "Fail" : "Unknown" }
}

const statusOf = { Ok: "ok", Fail: "fail", Unknown: "unknown" } as const

const toLine = ({ client, input, outcome, callNanos, returnNanos }: KvOperation): Line => ({
  client,
  ...input,
  output: outcome._tag === "Ok" ? outcome.output : null,
  call_ns: callNanos,
  return_ns: returnNanos,
  status: statusOf[outcome._tag]
})

/**
 * Decodes the JSON object of one line to an operation, and encodes it again.
 */
export const FromLine = Line.pipe(
  Schema.decodeTo(
    Schema.declare((u): u is KvOperation => typeof u === "object" && u !== null && "outcome" in u),
    SchemaTransformation.transform({ decode: fromLine, encode: toLine })
  )
)

/**
 * A line of a history that cannot be decoded.
 *
 * @since 0.1.0
 * @category errors
 */
export class MalformedLine extends Schema.TaggedError<MalformedLine>()("MalformedLine", {
  /** The line number, starting at 1. */
  line: Schema.Natural,
  detail: Schema.String
}) {
  override get message() {
    return `Line ${this.line} of the history cannot be read: ${this.detail}`
  }
}

/**
 * Converts a history to text, with a line feed after each line. Fails with the first line that cannot be
 * encoded.
 *
 * @since 0.1.0
 * @category encoding
 */
export const encode = (operations: ReadonlyArray<KvOperation>): Effect.Effect<string, Schema.SchemaError> =>
  Stream.fromIterable(operations).pipe(
    Stream.mapEffect((operation) => Schema.encodeEffect(FromLine)(operation)),
    Stream.pipeThroughChannel(Ndjson.encodeString()),
    Stream.mkString,
    Effect.catchTag("NdjsonError", Effect.die)
  )

/**
 * Parses a history. Blank lines are ignored at its end, and rejected anywhere else.
 *
 * @since 0.1.0
 * @category encoding
 */
export const decode = (text: string): Effect.Effect<ReadonlyArray<KvOperation>, MalformedLine> =>
  Effect.suspend(() => {
    let parsedLines = 0
    return Stream.make(text.trimEnd()).pipe(
      Stream.pipeThroughChannel(Ndjson.decodeString()),
      Stream.mapEffect((value) => {
        parsedLines++
        return Schema.decodeUnknownEffect(FromLine)(value)
      }),
      Stream.runCollect,
      Effect.catchTags({
        // A line that is not JSON has not been counted, but all lines before it have.
        NdjsonError: () =>
          Effect.fail(new MalformedLine({ line: parsedLines + 1, detail: "it is not JSON" })),
        SchemaError: (error) => Effect.fail(new MalformedLine({ line: parsedLines, detail: error.message }))
      })
    )
  })
