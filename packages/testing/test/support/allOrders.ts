/**
 * A brute-force check of linearizability, with which the tests compare the real checker. It follows the
 * definition and has no optimizations, so it is only feasible for a handful of operations.
 */
import type { Operation } from "../../src/internal/linearizability/History.ts"
import { type Model, Unknown } from "../../src/internal/linearizability/Linearizability.ts"

/**
 * Whether a history is linearizable. It is if some sequence of its operations meets these conditions:
 *
 * - It contains every answered operation and no failed one. Those with an unknown outcome are optional.
 * - No operation comes before an answered one that had returned before it was called.
 * - The model accepts the output of each operation, in that order.
 */
export const allOrders = <State, Input, Output>(
  { initial, step }: Pick<Model<State, Input, Output>, "initial" | "step">,
  operations: ReadonlyArray<Operation<Input, Output>>
): boolean => {
  /** Whether a sequence that has led to `state` can be completed with the `remaining` operations. */
  const canComplete = (state: State, remaining: ReadonlyArray<Operation<Input, Output>>): boolean => {
    const answered = remaining.filter(({ outcome }) => outcome._tag === "Ok")
    if (answered.length === 0) return true

    for (const candidate of remaining) {
      if (candidate.outcome._tag === "Fail") continue
      const mustComeLater = answered.some(({ returnNanos }) => returnNanos < candidate.callNanos)
      if (mustComeLater) continue

      const output = candidate.outcome._tag === "Ok" ? candidate.outcome.output : Unknown
      const nextState = step(state, candidate.input, output)
      // The model says that the candidate cannot have this output in this state.
      if (nextState === undefined) continue

      const others = remaining.filter((other) => other !== candidate)
      if (canComplete(nextState, others)) return true
    }
    return false
  }
  return canComplete(initial, operations)
}
