/**
 * The model of a key-value store for the linearizability checker (see `Model`). `KvHistoryText` has the text
 * format of such a store's operation histories.
 *
 * Each key is an independent object whose state is its value, so the checker searches each key's operations
 * separately. Before it does, it calls `narrow` to get a model that is tailored to those operations, which is
 * what makes long histories feasible.
 */
import type { Operation } from "./History.ts"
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
