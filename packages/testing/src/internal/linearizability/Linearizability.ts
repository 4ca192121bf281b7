/**
 * Checks whether a history is linearizable: whether each operation could have taken effect at one moment
 * between its call and its return (Herlihy and Wing, 1990).
 *
 * The problem is NP-complete, so the number of steps is limited, and the verdict is `TooHard` at the limit.
 * `linearizability/Search` describes the search; a `Model`, such as `KvModel`, describes the object.
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"
import { type Counterexample, renderCounterexample, toCounterexample } from "./Counterexample.ts"
import { Demand } from "./Demand.ts"
import type { Operation } from "./History.ts"
import type { Model, Part } from "./Model.ts"
import { type DeadEnd, type Found, search } from "./Search.ts"
import * as SearchInput from "./SearchInput.ts"
import { isWitness } from "./Witness.ts"
import { findContradiction } from "./Zones.ts"

export { Unknown } from "./Model.ts"
export type { Model } from "./Model.ts"

/**
 * The result of a check. `TooHard` is not a pass: the search reached its step limit.
 *
 * @since 0.1.0
 * @category models
 */
export type Verdict<State, Input, Output> =
  | { readonly _tag: "Linearizable"; readonly steps: number }
  | {
      readonly _tag: "NotLinearizable"
      /** The name of the part without a valid order, such as a key. */
      readonly partition: string
      /** The longest order found, and the operations that do not fit after it. */
      readonly counterexample: Counterexample<State, Input, Output>
      readonly steps: number
    }
  | {
      readonly _tag: "TooHard"
      /** The name of the first part that exceeded the limit. */
      readonly partition: string
      readonly steps: number
    }

export interface Options<Input = never, Output = never> {
  /**
   * A proposed order of the operations that took effect. If it is valid, no search is needed; otherwise it
   * has no influence on the verdict (see `isWitness`).
   */
  readonly order?: ReadonlyArray<Operation<Input, Output>>
  /**
   * Maximum number of model steps for each part. Default: 5,000,000, which takes a few seconds and in the
   * worst case about 1 GB of memory.
   */
  readonly maxSteps?: number
}

const schema = OptionSchema.struct<Options>()({
  order: Schema.optional(OptionSchema.opaque("an array of operations", Array.isArray)),
  maxSteps: OptionSchema.withDefault(
    OptionSchema.number("a number of at least 0", (steps) => steps >= 0),
    5_000_000
  )
})

/**
 * Checks all parts of a history. Operations with the outcome `Fail` are ignored; `Unknown` ones can take
 * effect at any time after their call, or never. `NotLinearizable` takes precedence over `TooHard`. Throws a
 * `RangeError` if an operation returns before its call.
 *
 * **Example**
 *
 * ```ts
 * import { Linearizability } from "@effect-raft/testing"
 *
 * const explain = (history: ReadonlyArray<Linearizability.KvOperation>): string =>
 *   Linearizability.render(
 *     Linearizability.KvModel,
 *     Linearizability.check(Linearizability.KvModel, history)
 *   )
 * ```
 *
 * @since 0.1.0
 * @category functions
 */
export const check = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>,
  options?: Options<Input, Output>
): Verdict<State, Input, Output> => {
  const { maxSteps } = OptionSchema.decodeOrThrow(schema, options)
  checkTimes(operations)
  let steps = 0
  let tooHard: string | undefined
  const orders = new Map(partsOf(model, options?.order ?? []).map((part) => [part.name, part.operations]))
  for (const part of partsOf(model, operations)) {
    const order = orders.get(part.name)
    if (order !== undefined && isWitness(model, part.operations, order)) {
      steps += order.length
      continue
    }
    const found = decide(model, part.operations, maxSteps)
    steps += found.steps
    if (found._tag === "NoOrder") {
      const counterexample = toCounterexample(found.longest, part.operations)
      return { _tag: "NotLinearizable", partition: part.name, counterexample, steps }
    }
    if (found._tag === "OutOfSteps") tooHard ??= part.name
  }
  return tooHard === undefined
    ? { _tag: "Linearizable", steps }
    : { _tag: "TooHard", partition: tooHard, steps }
}

/**
 * Describes a verdict, for the message of a failing test.
 *
 * @since 0.1.0
 * @category functions
 */
export const render = <State, Input, Output>(
  model: Model<State, Input, Output>,
  verdict: Verdict<State, Input, Output>
): string => {
  switch (verdict._tag) {
    case "Linearizable":
      return "Linearizable"
    case "TooHard":
      return `Not decided within the step limit: ${verdict.partition}. Raise maxSteps, or record fewer operations.`
    case "NotLinearizable":
      return `Not linearizable: ${verdict.partition}\n${renderCounterexample(model, verdict.counterexample)}`
  }
}

const partsOf = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): ReadonlyArray<Part<Input, Output>> => model.partition?.(operations) ?? [{ name: "the object", operations }]

const checkTimes = (operations: ReadonlyArray<Operation<unknown, unknown>>): void => {
  for (const { client, callNanos, returnNanos } of operations) {
    if (!(callNanos <= returnNanos)) {
      throw new RangeError(
        `An operation of client ${client} is called at ${callNanos} ns and returns at ${returnNanos} ns`
      )
    }
  }
}

/** Decides one part of a history: first tries the fast proof that no order exists, then searches for one. */
const decide = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>,
  maxSteps: number
): Found<State, Input, Output> => {
  const narrowed = model.narrow?.(operations) ?? model
  const searchInput = SearchInput.make(narrowed, operations)
  const demand = new Demand(narrowed, searchInput)
  const contradiction = findContradiction(searchInput, demand.unique())
  if (contradiction === undefined) return search(narrowed, searchInput, demand, maxSteps)
  const { operation } = searchInput.required[contradiction]!
  const { steps, longest } = upTo(model, operations, operation, maxSteps)
  return { _tag: "NoOrder", steps, longest }
}

/**
 * Describes the failure at an operation that fits nowhere: finds an order of all operations called before it,
 * where those that had not returned may have taken effect or not. If there is no such order, that is the
 * failure.
 */
const upTo = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>,
  last: Operation<Input, Output>,
  maxSteps: number
): { readonly steps: number; readonly longest: DeadEnd<State, Input, Output> } => {
  const originals = new Map<Operation<Input, Output>, Operation<Input, Output>>()
  const before = operations
    .filter(({ callNanos }) => callNanos < last.callNanos)
    .map((operation) => {
      if (operation.outcome._tag !== "Ok" || operation.returnNanos < last.callNanos) return operation
      const open: Operation<Input, Output> = { ...operation, outcome: { _tag: "Unknown" } }
      originals.set(open, operation)
      return open
    })
  const found = decide(model, before, maxSteps)
  const asRecorded = (placed: ReadonlyArray<Operation<Input, Output>>) =>
    placed.map((operation) => originals.get(operation) ?? operation)
  if (found._tag === "NoOrder") {
    return { steps: found.steps, longest: { ...found.longest, placed: asRecorded(found.longest.placed) } }
  }
  const end = { unplaced: [last], overdue: last, needLater: [] }
  return {
    steps: found.steps,
    longest:
      found._tag === "Order"
        ? { ...end, placed: asRecorded(found.order), state: found.state }
        : { ...end, placed: [], state: model.initial }
  }
}
