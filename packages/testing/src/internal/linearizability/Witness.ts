/**
 * Checks a _witness_: an order of a history's operations that a test proposes as proof of linearizability.
 *
 * Finding a valid order is hard, but checking one is easy, and a test often knows the likely order from a
 * revision or a log index. So `Linearizability.check` tries the witness first. If that is not valid, another
 * order may still be, and the search runs as usual.
 */
import type { Operation } from "./History.ts"
import { type Model, Unknown } from "./Model.ts"

/**
 * Whether `order` proves that `operations` are linearizable (Herlihy and Wing, 1990): it contains every
 * successful operation, each output fits the state, and no operation comes after one that was called only
 * after it had returned.
 */
export const isWitness = <State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>,
  order: ReadonlyArray<Operation<Input, Output>>
): boolean => isComplete(operations, order) && isValidSequence(model, order)

/**
 * Whether `order` has every successful operation, none twice, and none that is not in `operations`.
 * Operations are compared by identity.
 */
const isComplete = <Input, Output>(
  operations: ReadonlyArray<Operation<Input, Output>>,
  order: ReadonlyArray<Operation<Input, Output>>
): boolean => {
  const ordered = new Set(order)
  if (ordered.size !== order.length) return false
  let foundCount = 0
  for (const operation of operations) {
    if (ordered.has(operation)) foundCount += 1
    else if (operation.outcome._tag === "Ok") return false
  }
  return foundCount === order.length
}

/** Whether the model accepts the operations in this order, and the order agrees with their times. */
const isValidSequence = <State, Input, Output>(
  model: Model<State, Input, Output>,
  order: ReadonlyArray<Operation<Input, Output>>
): boolean => {
  let state = model.initial
  // The latest call of the operations so far. The next one cannot take effect before this time.
  let latestCallNanos = Number.NEGATIVE_INFINITY
  for (const { callNanos, input, outcome, returnNanos } of order) {
    // A failed operation had no effect, so it does not belong in the order.
    if (outcome._tag === "Fail") return false
    // Only a successful operation must have taken effect by its return. One with an unknown outcome may do so
    // at any later time.
    if (outcome._tag === "Ok" && returnNanos < latestCallNanos) return false
    latestCallNanos = Math.max(latestCallNanos, callNanos)
    const after = model.step(state, input, outcome._tag === "Ok" ? outcome.output : Unknown)
    if (after === undefined) return false
    state = after
  }
  return true
}
