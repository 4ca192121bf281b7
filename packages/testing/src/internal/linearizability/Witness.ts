/** Checks an order of operations that a test proposes, which saves the search if it is valid. */
import type { Operation } from "./History.ts"
import { type Model, Unknown } from "./Model.ts"

/**
 * Whether `order` proves that `operations` are linearizable (Herlihy and Wing, 1990): it contains every
 * successful operation, each result fits the state, and no operation comes after one that was called only
 * after it had returned.
 *
 * Checking an order is easy, finding one is hard, and a test often knows the likely order from a revision or
 * a log index. If `order` is not valid there may be another, which the search looks for.
 */
export const isWitness = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>,
  order: ReadonlyArray<Operation<Input, Output>>
): boolean => isComplete(operations, order) && takesEffect(model, order)

const isComplete = <Input, Output>(
  operations: ReadonlyArray<Operation<Input, Output>>,
  order: ReadonlyArray<Operation<Input, Output>>
): boolean => {
  const ordered = new Set(order)
  if (ordered.size !== order.length) return false
  let found = 0
  for (const operation of operations) {
    if (ordered.has(operation)) found += 1
    else if (operation.outcome._tag === "Ok") return false
  }
  return found === order.length
}

const takesEffect = <State, Input, Output>(
  model: Model<State, Input, Output>,
  order: ReadonlyArray<Operation<Input, Output>>
): boolean => {
  let state = model.initial
  let lastCallNanos = Number.NEGATIVE_INFINITY
  for (const { callNanos, input, outcome, returnNanos } of order) {
    // A failed operation did not happen.
    if (outcome._tag === "Fail") return false
    // An operation with an unknown outcome can happen at any time after its call.
    if (outcome._tag === "Ok" && returnNanos < lastCallNanos) return false
    lastCallNanos = Math.max(lastCallNanos, callNanos)
    const after = model.step(state, input, outcome._tag === "Ok" ? outcome.output : Unknown)
    if (after === undefined) return false
    state = after
  }
  return true
}
