/**
 * Checks whether a history of client operations is linearizable: whether each operation could have taken
 * effect at one moment between its call and its return (Herlihy and Wing, 1990). `History` records the
 * operations, and a `Model`, such as `KvModel`, says how the object behaves.
 *
 * The model splits the history into independent _parts_, such as keys. For each part, `check` tries three
 * things, from the cheapest to the most expensive:
 *
 * 1. `Witness` checks the order that the caller has proposed, if there is one.
 * 2. `Zones` looks for a quick proof that no valid order exists.
 * 3. `Search` looks for a valid order.
 *
 * The problem is NP-complete, so the search has a limit on its _steps_, which are calls of the model's
 * `step`. If it reaches that limit, the verdict is `TooHard`.
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Schema from "effect/Schema"
import { type Counterexample, renderCounterexample, toCounterexample } from "./Counterexample.ts"
import { Demand } from "./Demand.ts"
import type { Operation } from "./History.ts"
import type { Model, Part } from "./Model.ts"
import { type DeadEnd, search, type SearchResult } from "./Search.ts"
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
   * A proposed order of the operations that took effect, made of the same objects as the history. If it is
   * valid, no search is needed. Otherwise it has no influence on the verdict.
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
  let firstTooHardPart: string | undefined
  const proposedOrders = new Map(
    partsOf(model, options?.order ?? []).map((part) => [part.name, part.operations])
  )
  for (const part of partsOf(model, operations)) {
    const order = proposedOrders.get(part.name)
    if (order !== undefined && isWitness(model, part.operations, order)) {
      steps += order.length
      continue
    }
    const result = findOrder(model, part.operations, maxSteps)
    steps += result.steps
    if (result._tag === "NoOrder") {
      const counterexample = toCounterexample(result.longest, part.operations)
      return { _tag: "NotLinearizable", partition: part.name, counterexample, steps }
    }
    // Go on with the other parts, because one of them may prove that the history is not linearizable.
    if (result._tag === "OutOfSteps") firstTooHardPart ??= part.name
  }
  return firstTooHardPart === undefined
    ? { _tag: "Linearizable", steps }
    : { _tag: "TooHard", partition: firstTooHardPart, steps }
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
    // The negated comparison also rejects `NaN`.
    if (!(callNanos <= returnNanos)) {
      throw new RangeError(
        `An operation of client ${client} is called at ${callNanos} ns and returns at ${returnNanos} ns`
      )
    }
  }
}

/** Looks for a valid order of one part of a history, unless a quick proof shows that there is none. */
const findOrder = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>,
  maxSteps: number
): SearchResult<State, Input, Output> => {
  const narrowed = model.narrow?.(operations) ?? model
  const searchInput = SearchInput.make(narrowed, operations)
  const demand = new Demand(narrowed, searchInput)
  const impossibleId = findContradiction(searchInput, demand.uniqueStates())
  if (impossibleId === undefined) return search(narrowed, searchInput, demand, maxSteps)
  const { operation } = searchInput.required[impossibleId]!
  const { steps, longest } = findDeadEndBefore(model, operations, operation, maxSteps)
  return { _tag: "NoOrder", steps, longest }
}

/**
 * The quick proof only names an operation that fits nowhere, but a counterexample should also show what led
 * up to it. So this orders the operations that were called before the `impossible` one. The verdict is
 * already certain, and does not depend on the result.
 */
const findDeadEndBefore = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>,
  impossible: Operation<Input, Output>,
  maxSteps: number
): { readonly steps: number; readonly longest: DeadEnd<State, Input, Output> } => {
  // An operation that was still running at that call may or may not have taken effect by then. It is
  // therefore replaced by a copy with an unknown outcome. The counterexample shows the original again.
  const originalOf = new Map<Operation<Input, Output>, Operation<Input, Output>>()
  const earlier = operations
    .filter(({ callNanos }) => callNanos < impossible.callNanos)
    .map((operation) => {
      if (operation.outcome._tag !== "Ok" || operation.returnNanos < impossible.callNanos) return operation
      const copy: Operation<Input, Output> = { ...operation, outcome: { _tag: "Unknown" } }
      originalOf.set(copy, operation)
      return copy
    })
  const toOriginals = (placed: ReadonlyArray<Operation<Input, Output>>) =>
    placed.map((operation) => originalOf.get(operation) ?? operation)

  const result = findOrder(model, earlier, maxSteps)
  const { steps } = result
  const stuckAtImpossible = { unplaced: [impossible], overdue: impossible, needLater: [] }
  switch (result._tag) {
    case "Order":
      return {
        steps,
        longest: { ...stuckAtImpossible, placed: toOriginals(result.order), state: result.state }
      }
    case "NoOrder":
      // The earlier operations have a violation of their own, which is reported instead.
      return { steps, longest: { ...result.longest, placed: toOriginals(result.longest.placed) } }
    case "OutOfSteps":
      return { steps, longest: { ...stuckAtImpossible, placed: [], state: model.initial } }
  }
}
