/**
 * The model of a key-value store for the linearizability checker (see `Model`), and the text format of such a
 * store's operation histories.
 *
 * Each key is an independent object whose state is its value, so the checker searches each key's operations
 * separately. Before it does, it calls `narrow` to get a model that is tailored to those operations, which is
 * what makes long histories feasible.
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
 * What an operation on one key has returned.
 *
 * - `get`: the value, or `null` if there is none.
 * - `cas`: whether the value was replaced.
 * - `delete`: whether the key existed, or `null` if the store does not say.
 * - `put` and `append`: the output is ignored.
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

/**
 * Stands for any value that no operation of the history reads or expects, even after appends (see `narrow`).
 */
const Unseen: unique symbol = Symbol("Unseen")

/**
 * The value of one key; `null` if there is none.
 *
 * @since 0.1.0
 * @category models
 */
export type KvState = string | null | typeof Unseen

/**
 * The model of a key-value store. It describes a single key, and `check` splits the history by key.
 *
 * @since 0.1.0
 * @category models
 */
export const KvModel: Model<KvState, KvInput, KvOutput> = {
  initial: null,
  step: (state, input, output) => step(state, input, output, exactState),
  key: (state) => keyOfState(state),
  partition: (operations) => partitionByKey(operations),
  narrow: (operations) => narrow(operations),
  isReadOnly: (input, output) => isReadOnly(input, output),
  needs: (input, output) => needs(input, output),
  result: (input) => result(input, exactState),
  // Appends can turn a missing key into any value, and a value into one that begins with it.
  canGrow: (from, to) =>
    typeof to === "string" && (from === null || (typeof from === "string" && to.startsWith(from))),
  canComplete: (input, to) => input.op === "append" && typeof to === "string" && to.endsWith(input.value),
  inputKey: (input) => JSON.stringify(input),
  describe: (input, output) => describe(input, output),
  describeState: (state) => describeState(state)
}

/** Converts a value that was just written to a state. Only the narrowed model ever returns `Unseen`. */
type ToState = (value: string) => KvState

const exactState: ToState = (value) => value

const keyOfState = (state: KvState): string => {
  // The quotation mark keeps the values "null" and "unseen" apart from the two special states.
  if (typeof state === "string") return `"${state}`
  return state === null ? "null" : "unseen"
}

/** Returns the state after the operation, or `undefined` if it cannot have this output in this state. */
const step = (
  state: KvState,
  input: KvInput,
  output: KvOutput | Unknown,
  toState: ToState
): KvState | undefined => {
  switch (input.op) {
    case "get":
      return output === Unknown || output === state ? state : undefined
    case "put":
      return toState(input.value)
    case "append":
      return state === Unseen ? Unseen : toState((state ?? "") + input.value)
    case "cas": {
      const swaps = state === input.expected
      const claimsSwap = output !== false
      if (output !== Unknown && claimsSwap !== swaps) return undefined
      return swaps ? toState(input.value) : state
    }
    case "delete": {
      const exists = state !== null
      if (typeof output === "boolean" && output !== exists) return undefined
      return null
    }
  }
}

const isReadOnly = (input: KvInput, output: KvOutput | Unknown): boolean =>
  input.op === "get" || ((input.op === "cas" || input.op === "delete") && output === false)

/**
 * What an operation requires of the state. `anything` means that no single state can be named. For example, a
 * `cas` that has not swapped fits every value but one.
 */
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

/** The state after an operation that takes effect, or `undefined` if that depends on the state before it. */
const result = (input: KvInput, toState: ToState): KvState | undefined => {
  if (input.op === "put" || input.op === "cas") return toState(input.value)
  return input.op === "delete" ? null : undefined
}

const anything: Need<never> = { _tag: "Anything" }

const partitionByKey = (operations: ReadonlyArray<KvOperation>): Array<Part<KvInput, KvOutput>> =>
  [...Map.groupBy(operations, ({ input }) => input.key)].map(([key, operations]) => ({
    name: `key ${JSON.stringify(key)}`,
    operations
  }))

/**
 * Returns a model with fewer states, which gives the same verdict for these operations.
 *
 * A value is _seen_ if a `get` has returned it or a `cas` expects it. Only an append changes a value without
 * replacing it, and it adds at the end. So a value that is not a prefix of a seen value can never become one.
 * The operations cannot tell such values apart, and the model combines them into the one state `Unseen`.
 *
 * An operation with an unknown outcome that leads to `Unseen` cannot explain what any `get` has returned. The
 * model rejects it, so that the search assumes that it did not happen. The exception is a history with an
 * output that `Unseen` can explain.
 */
const narrow = (operations: ReadonlyArray<KvOperation>): Model<KvState, KvInput, KvOutput> => {
  const seen = new SeenValues(operations)
  const toState: ToState = (value) => (seen.someStartsWith(value) ? value : Unseen)
  const mayNeedUnseen = operations.some(isExplainedByUnseen)
  return {
    ...KvModel,
    step: (state, input, output) => {
      const after = step(state, input, output, toState)
      const isPointless = after === Unseen && output === Unknown && !mayNeedUnseen
      return isPointless ? undefined : after
    },
    result: (input) => result(input, toState),
    // Writes that lead to `Unseen` from every state all have the same effect.
    inputKey: (input) => {
      const alwaysLeadsToUnseen =
        (input.op === "put" && !seen.someStartsWith(input.value)) ||
        (input.op === "append" && !seen.someIncludes(input.value))
      return alwaysLeadsToUnseen ? "unseen" : JSON.stringify(input)
    }
  }
}

/**
 * Whether the output only says what the value was _not_: a `cas` has not found the value that it expected, or
 * a `delete` has not found the key missing. The cause may be an unknown write of a value that nobody has
 * seen.
 */
const isExplainedByUnseen = ({ input, outcome }: KvOperation): boolean =>
  outcome._tag === "Ok" &&
  ((input.op === "cas" && outcome.output === false) || (input.op === "delete" && outcome.output === true))

/** All values that a `get` has returned or a `cas` has expected. Failed operations do not count. */
class SeenValues {
  /**
   * Sorted. A value that is a prefix of another is left out, because it changes the answer of neither method.
   */
  private readonly values: ReadonlyArray<string>

  constructor(operations: ReadonlyArray<KvOperation>) {
    const all = new Set<string>()
    for (const { input, outcome } of operations) {
      if (input.op === "cas" && outcome._tag !== "Fail" && input.expected !== null) all.add(input.expected)
      if (input.op === "get" && outcome._tag === "Ok" && typeof outcome.output === "string") {
        all.add(outcome.output)
      }
    }
    // In sorted order, the values that begin with a given one come directly after it.
    const sorted = [...all].sort()
    this.values = sorted.filter((value, at) => sorted[at + 1]?.startsWith(value) !== true)
  }

  someStartsWith(prefix: string): boolean {
    // A binary search for the first value that is not less than `prefix`. If any value matches, that one
    // does.
    let low = 0
    let high = this.values.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.values[middle]! < prefix) low = middle + 1
      else high = middle
    }
    return this.values[low]?.startsWith(prefix) === true
  }

  someIncludes(part: string): boolean {
    return this.values.some((value) => value.includes(part))
  }
}

const describeState = (state: KvState): string => {
  if (state === Unseen) return "a value that was never read"
  return state === null ? "absent" : JSON.stringify(state)
}

const describe = (input: KvInput, output: KvOutput | Unknown): string => {
  const isKnown = output !== Unknown
  switch (input.op) {
    case "get":
      return isKnown ? `get → ${JSON.stringify(output)}` : "get"
    case "put":
    case "append":
      return `${input.op} ${JSON.stringify(input.value)}`
    case "cas": {
      const swap = `cas ${JSON.stringify(input.expected)} to ${JSON.stringify(input.value)}`
      return isKnown ? `${swap} → ${output === false ? "not swapped" : "swapped"}` : swap
    }
    case "delete":
      return typeof output === "boolean" ? `delete → ${output ? "deleted" : "nothing there"}` : "delete"
  }
}

// --- histories as text ---------------------------------------------------------------------------------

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
 * Parses a history. Empty lines are rejected, except after the last line feed.
 *
 * @since 0.1.0
 * @category encoding
 */
export const decode = (text: string): Effect.Effect<ReadonlyArray<KvOperation>, MalformedLine> =>
  Effect.suspend(() => {
    let parsedLines = 0
    return Stream.make(text).pipe(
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
