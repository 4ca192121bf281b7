/**
 * Prepares a history for `Search`, which looks for a valid order of its operations, and for the shortcuts in
 * `Demand` and `Zones`. Operations are sorted by their outcome:
 *
 * - A successful operation is _required_: it must appear in the order.
 * - An operation with an unknown outcome is _optional_: it may have taken effect at any time after its call,
 *   or never.
 * - A failed operation had no effect, and is left out.
 */
import type { Operation } from "./History.ts"
import { type Model, type Need, Unknown } from "./Model.ts"

/** What the model says about an operation: the answers of its `isReadOnly`, `needs` and `result`. */
interface Hints<State> {
  readonly isReadOnly: boolean
  readonly need: Need<State>
  /**
   * The state after the operation, if that is the same wherever the operation is possible and has an effect.
   */
  readonly result: State | undefined
}

export interface RequiredOperation<State, Input, Output> extends Hints<State> {
  readonly operation: Operation<Input, Output>
  readonly output: Output
}

/**
 * Optional operations that have the same effect, according to the model's `inputKey`. They are
 * interchangeable, except that one with an earlier call is available sooner. So the search uses them in the
 * order of their calls.
 */
export interface OptionalGroup<State, Input, Output> extends Hints<State> {
  /** In the order of their calls. Never empty. */
  readonly operations: Array<Operation<Input, Output>>
  /**
   * The search keeps the optional operations that it has used in a `BitSet`, where `operations[i]` has the
   * bit `firstBit + i`. `make` sets this once it knows the sizes of all groups.
   */
  firstBit: number
}

export interface SearchInput<State, Input, Output> {
  /** The index of an operation in this array is its _id_. */
  readonly required: ReadonlyArray<RequiredOperation<State, Input, Output>>
  readonly optional: ReadonlyArray<OptionalGroup<State, Input, Output>>
  /** The number of operations in all groups of `optional`. */
  readonly optionalCount: number
}

export const make = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): SearchInput<State, Input, Output> => {
  const optional = groupOptional(model, operations)
  let optionalCount = 0
  for (const group of optional) {
    group.firstBit = optionalCount
    optionalCount += group.operations.length
  }
  return { required: listRequired(model, operations), optional, optionalCount }
}

const listRequired = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): Array<RequiredOperation<State, Input, Output>> =>
  operations.flatMap((operation) => {
    const { input, outcome } = operation
    return outcome._tag === "Ok"
      ? [{ operation, output: outcome.output, ...hintsFor(model, input, outcome.output) }]
      : []
  })

/**
 * Groups the operations with an unknown outcome. Those that are read-only are left out, because they neither
 * change the state nor have an output to explain.
 */
const groupOptional = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): Array<OptionalGroup<State, Input, Output>> => {
  const groups = new Map<string, OptionalGroup<State, Input, Output>>()
  const byCall = operations
    .filter(({ outcome }) => outcome._tag === "Unknown")
    .sort((a, b) => a.callNanos - b.callNanos)
  for (const [at, operation] of byCall.entries()) {
    // Without `inputKey`, each operation gets a group of its own.
    const key = model.inputKey?.(operation.input) ?? `${at}`
    const group = groups.get(key)
    if (group !== undefined) group.operations.push(operation)
    else
      groups.set(key, { operations: [operation], firstBit: 0, ...hintsFor(model, operation.input, Unknown) })
  }
  return [...groups.values()].filter(({ isReadOnly }) => !isReadOnly)
}

const hintsFor = <State, Input, Output>(
  model: Model<State, Input, Output>,
  input: Input,
  output: Output | Unknown
): Hints<State> => ({
  isReadOnly: model.isReadOnly?.(input, output) ?? false,
  need: model.needs?.(input, output) ?? { _tag: "Anything" },
  result: model.result?.(input, output)
})
