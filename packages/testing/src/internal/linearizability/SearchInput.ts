/**
 * Prepares a history for the search: the operations that must have a place in the order, those that may have
 * one, and the model's hints for each.
 */
import type { Operation } from "./History.ts"
import { type Model, type Need, Unknown } from "./Model.ts"

interface Known<State> {
  readonly isReadOnly: boolean
  readonly need: Need<State>
  /** The state after it, if it is the same for every state before it. */
  readonly result: State | undefined
}

/** An operation that must have a place in the order. */
export interface Required<State, Input, Output> extends Known<State> {
  readonly operation: Operation<Input, Output>
  readonly output: Output
}

/** Operations with an unknown outcome and the same effect, in the order of their calls. */
export interface Optional<State, Input, Output> extends Known<State> {
  readonly operations: Array<Operation<Input, Output>>
  /** The bit of the first one in a set of used operations; the others follow. */
  firstBit: number
}

export interface SearchInput<State, Input, Output> {
  readonly required: ReadonlyArray<Required<State, Input, Output>>
  readonly optional: ReadonlyArray<Optional<State, Input, Output>>
  /** Total number of operations in `optional`. */
  readonly optionalCount: number
}

export const make = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): SearchInput<State, Input, Output> => {
  const optional = optionalOf(model, operations)
  let optionalCount = 0
  for (const group of optional) {
    group.firstBit = optionalCount
    optionalCount += group.operations.length
  }
  return { required: requiredOf(model, operations), optional, optionalCount }
}

const requiredOf = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): Array<Required<State, Input, Output>> =>
  operations.flatMap((operation) => {
    const { input, outcome } = operation
    return outcome._tag === "Ok"
      ? [{ operation, output: outcome.output, ...hintsFor(model, input, outcome.output) }]
      : []
  })

/** Unknown operations without an effect are left out. */
const optionalOf = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): Array<Optional<State, Input, Output>> => {
  const groups = new Map<string, Optional<State, Input, Output>>()
  const byCall = operations
    .filter(({ outcome }) => outcome._tag === "Unknown")
    .sort((a, b) => a.callNanos - b.callNanos)
  for (const [position, operation] of byCall.entries()) {
    const key = model.inputKey?.(operation.input) ?? `${position}`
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
): Known<State> => ({
  isReadOnly: model.isReadOnly?.(input, output) ?? false,
  need: model.needs?.(input, output) ?? { _tag: "Anything" },
  result: model.result?.(input, output)
})
