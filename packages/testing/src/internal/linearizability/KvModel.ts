/**
 * The model of a key-value store for the linearizability checker. Each key is an independent object with a
 * text as its value.
 *
 * The narrowed model makes long histories feasible. Only an append changes a value without replacing it, and
 * it adds at the end. So a value that is not the beginning of any value in a result can never be observed,
 * and all such values are combined into one state, `Unseen`. An unknown write that leads to it is ignored,
 * unless the result of some operation only says what the value is _not_.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Stream from "effect/Stream"
import * as Ndjson from "effect/encoding/Ndjson"
import type { Operation, Outcome } from "./History.ts"
import { type Model, type Need, type Part, Unknown } from "./Model.ts"

/**
 * An operation on one key.
 *
 * @since 0.1.0
 * @category models
 */
export type KvInput =
  | { readonly op: "get"; readonly key: string }
  | { readonly op: "put"; readonly key: string; readonly value: string }
  /** Appends to the value; a missing key counts as empty. */
  | { readonly op: "append"; readonly key: string; readonly value: string }
  /** Writes `value` if the current value is `expected`; `null` means that the key must not exist. */
  | { readonly op: "cas"; readonly key: string; readonly expected: string | null; readonly value: string }
  | { readonly op: "delete"; readonly key: string }

/**
 * `get`: the value, or `null` if there is none. `cas`: whether the value was replaced. `delete`: whether the
 * key existed, or `null` if unknown. `put` and `append`: ignored.
 *
 * @since 0.1.0
 * @category models
 */
export type KvOutput = string | boolean | null

/**
 * A recorded operation on one key.
 *
 * @since 0.1.0
 * @category models
 */
export type KvOperation = Operation<KvInput, KvOutput>

/** An existing value that no operation of the history can distinguish from others of its kind. */
const Unseen: unique symbol = Symbol("Unseen")

/**
 * The value of one key; `null` if there is none.
 *
 * @since 0.1.0
 * @category models
 */
export type KvState = string | null | typeof Unseen

/**
 * One model for every key; `check` splits the history by key.
 *
 * @since 0.1.0
 * @category models
 */
export const KvModel: Model<KvState, KvInput, KvOutput> = {
  initial: null,
  step: (state, input, output) => step(state, input, output, (text) => text),
  key: (state) => (typeof state === "string" ? `"${state}` : state === null ? "null" : "unseen"),
  partition: (operations) => byKey(operations),
  narrow: (operations) => narrow(operations),
  isReadOnly: (input, output) => isReadOnly(input, output),
  needs: (input, output) => needs(input, output),
  result: (input) => result(input, (text) => text),
  canGrow: (from, to) =>
    typeof to === "string" && (from === null || (typeof from === "string" && to.startsWith(from))),
  canComplete: (input, to) => input.op === "append" && typeof to === "string" && to.endsWith(input.value),
  inputKey: (input) => JSON.stringify(input),
  describe: (input, output) => describe(input, output),
  describeState: (state) =>
    state === Unseen ? "a value that was never read" : state === null ? "absent" : JSON.stringify(state)
}

const step = (
  state: KvState,
  input: KvInput,
  output: KvOutput | Unknown,
  stateOf: (text: string) => KvState
): KvState | undefined => {
  switch (input.op) {
    case "get":
      return output === Unknown || output === state ? state : undefined
    case "put":
      return stateOf(input.value)
    case "append":
      return state === Unseen ? Unseen : stateOf((state ?? "") + input.value)
    case "cas": {
      const swaps = state === input.expected
      if (output !== Unknown && (output !== false) !== swaps) return undefined
      return swaps ? stateOf(input.value) : state
    }
    case "delete":
      return typeof output === "boolean" && output !== (state !== null) ? undefined : null
  }
}

const isReadOnly = (input: KvInput, output: KvOutput | Unknown): boolean =>
  input.op === "get" || ((input.op === "cas" || input.op === "delete") && output === false)

const needs = (input: KvInput, output: KvOutput | Unknown): Need<KvState> => {
  switch (input.op) {
    case "get":
      return typeof output === "string" || output === null ? { _tag: "State", state: output } : anything
    case "put":
      return { _tag: "Nothing" }
    case "append":
      return anything
    case "cas":
      return output === false ? anything : { _tag: "State", state: input.expected }
    case "delete":
      if (output === false) return { _tag: "State", state: null }
      return output === true ? anything : { _tag: "Nothing" }
  }
}

const result = (input: KvInput, stateOf: (text: string) => KvState): KvState | undefined => {
  if (input.op === "put" || input.op === "cas") return stateOf(input.value)
  return input.op === "delete" ? null : undefined
}

const anything: Need<never> = { _tag: "Anything" }

const byKey = (operations: ReadonlyArray<KvOperation>): Array<Part<KvInput, KvOutput>> =>
  [...Map.groupBy(operations, ({ input }) => input.key)].map(([key, operations]) => ({
    name: `key ${JSON.stringify(key)}`,
    operations
  }))

const narrow = (operations: ReadonlyArray<KvOperation>): Model<KvState, KvInput, KvOutput> => {
  const seen = new SeenTexts(operations)
  const stateOf = (text: string): KvState => (seen.hasWithBeginning(text) ? text : Unseen)
  const keepsUnseen = operations.some(toleratesAny)
  return {
    ...KvModel,
    step: (state, input, output) => {
      const after = step(state, input, output, stateOf)
      return after === Unseen && output === Unknown && !keepsUnseen ? undefined : after
    },
    result: (input) => result(input, stateOf),
    inputKey: (input) => {
      const leadsNowhere =
        (input.op === "put" && !seen.hasWithBeginning(input.value)) ||
        (input.op === "append" && !seen.hasWithin(input.value))
      return leadsNowhere ? "unseen" : JSON.stringify(input)
    }
  }
}

/** Whether the result of an operation only says what the value is not. */
const toleratesAny = ({ input, outcome }: KvOperation): boolean =>
  outcome._tag === "Ok" &&
  ((input.op === "cas" && outcome.output === false) || (input.op === "delete" && outcome.output === true))

/** All values that operations returned or expected. */
class SeenTexts {
  /** Sorted, without values that are the beginning of another. */
  private readonly texts: ReadonlyArray<string>

  constructor(operations: ReadonlyArray<KvOperation>) {
    const all = new Set<string>()
    for (const { input, outcome } of operations) {
      if (input.op === "cas" && outcome._tag !== "Fail" && input.expected !== null) all.add(input.expected)
      if (input.op === "get" && outcome._tag === "Ok" && typeof outcome.output === "string") {
        all.add(outcome.output)
      }
    }
    this.texts = [...all].sort().filter((text, at, sorted) => sorted[at + 1]?.startsWith(text) !== true)
  }

  hasWithBeginning(beginning: string): boolean {
    let [low, high] = [0, this.texts.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.texts[middle]! < beginning) low = middle + 1
      else high = middle
    }
    return this.texts[low]?.startsWith(beginning) === true
  }

  hasWithin(part: string): boolean {
    return this.texts.some((text) => text.includes(part))
  }
}

const describe = (input: KvInput, output: KvOutput | Unknown): string => {
  const known = output !== Unknown
  switch (input.op) {
    case "get":
      return known ? `get → ${JSON.stringify(output)}` : "get"
    case "put":
    case "append":
      return `${input.op} ${JSON.stringify(input.value)}`
    case "cas": {
      const swap = `cas ${JSON.stringify(input.expected)} to ${JSON.stringify(input.value)}`
      return known ? `${swap} → ${output === false ? "not swapped" : "swapped"}` : swap
    }
    case "delete":
      return typeof output === "boolean" ? `delete → ${output ? "deleted" : "nothing there"}` : "delete"
  }
}

// --- histories as text ---------------------------------------------------------------------------------

/**
 * A history as text has one JSON object per line for each operation. `docs/concepts/linearizability.md`
 * describes the fields.
 *
 * ```text
 * {"client":1,"op":"cas","key":"k","value":"v","expected":"e","output":true,"call_ns":1,"return_ns":2,"status":"ok"}
 * ```
 */
interface LineFields {
  readonly op: KvInput["op"]
  readonly value?: string
  readonly output?: KvOutput
  readonly call_ns: number
  readonly return_ns: number
  readonly status: "ok" | "fail" | "unknown"
}

const validateLine = ({ op, value, output, call_ns, return_ns, status }: LineFields): string | undefined => {
  if (return_ns < call_ns) return "return_ns must not be before call_ns"
  const writes = op === "put" || op === "append" || op === "cas"
  if (writes && value === undefined) return `a ${op} needs a value`
  if (status !== "ok") return undefined
  if (op === "get" && (output === undefined || typeof output === "boolean")) {
    return "a successful get needs an output: a string or null"
  }
  if (op === "cas" && typeof output !== "boolean") return "a successful cas needs an output: true or false"
  return op === "delete" && typeof output === "string"
    ? "the output of a delete must be true, false or null"
    : undefined
}

/** One line of the file. */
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
}).check(Schema.makeFilter(validateLine))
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
 * Converts a line to an operation and back.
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
 * Parses a history. Empty lines are rejected, except after the last line feed.
 *
 * @since 0.1.0
 * @category encoding
 */
export const decode = (text: string): Effect.Effect<ReadonlyArray<KvOperation>, MalformedLine> =>
  Effect.suspend(() => {
    let line = 0
    return Stream.make(text).pipe(
      Stream.pipeThroughChannel(Ndjson.decodeString()),
      Stream.mapEffect((value) => {
        line++
        return Schema.decodeUnknownEffect(FromLine)(value)
      }),
      Stream.runCollect,
      Effect.catchTags({
        // The lines before the invalid one were already processed.
        NdjsonError: () => Effect.fail(new MalformedLine({ line: line + 1, detail: "it is not JSON" })),
        SchemaError: (error) => Effect.fail(new MalformedLine({ line, detail: error.message }))
      })
    )
  })
