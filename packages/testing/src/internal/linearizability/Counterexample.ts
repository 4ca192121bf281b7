/**
 * Explains to a person why a history is not linearizable, for the verdict of `Linearizability.check`. A
 * _counterexample_ has the longest order of operations that the search has found, the state after it, and the
 * operations that cannot follow it.
 *
 * In its text, the numbers in brackets are the times of an operation's call and return. They are in
 * milliseconds, like the times in a test's trace.
 */
import type { Operation } from "./History.ts"
import { type Model, Unknown } from "./Model.ts"
import type { DeadEnd } from "./Search.ts"

/** The text shows only this many operations from the end of the longest order. */
const maxShownPlaced = 12

/** The most operations that a counterexample has in `next`. */
const maxShownNext = 5

export interface Counterexample<State, Input, Output> extends DeadEnd<State, Input, Output> {
  /**
   * The earliest successful operations that none of the other fields lists. The search abandons an order as
   * soon as it sees that a later operation can no longer get its answer, so the wrong answer may be one of
   * these.
   */
  readonly next: ReadonlyArray<Operation<Input, Output>>
}

/** Adds the `next` operations to the search's dead end. `operations` are all those that were searched. */
export const toCounterexample = <State, Input, Output>(
  deadEnd: DeadEnd<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): Counterexample<State, Input, Output> => {
  const listed = new Set([...deadEnd.placed, ...deadEnd.unplaced, ...deadEnd.needLater])
  const next = operations
    .filter((operation) => operation.outcome._tag === "Ok" && !listed.has(operation))
    .sort((one, other) => one.callNanos - other.callNanos)
    .slice(0, maxShownNext)
  return { ...deadEnd, next }
}

export const renderCounterexample = <State, Input, Output>(
  model: Model<State, Input, Output>,
  { placed, state, unplaced, overdue, needLater, next }: Counterexample<State, Input, Output>
): string => {
  const shown = placed.slice(-maxShownPlaced)
  const hiddenCount = placed.length - shown.length
  const describeState = model.describeState ?? ((state: State) => JSON.stringify(state))
  const line = (operation: Operation<Input, Output>) => `  ${describeOperation(model, operation)}`
  return [
    `the longest order found has ${placed.length} operations${hiddenCount > 0 ? `; after ${hiddenCount} others` : ""}:`,
    ...shown.map(line),
    `the state is then: ${describeState(state)}`,
    "one of these must come next, but none fits, or the rest cannot then be ordered:",
    ...unplaced.map((operation) => line(operation) + (operation === overdue ? "  (returns first)" : "")),
    ...(needLater.length === 0
      ? []
      : ["this state is needed by later operations too:", ...needLater.map(line)]),
    ...(next.length === 0 ? [] : ["the rest begins with:", ...next.map(line)])
  ].join("\n")
}

const describeOperation = <State, Input, Output>(
  model: Model<State, Input, Output>,
  { client, input, outcome, callNanos, returnNanos }: Operation<Input, Output>
): string => {
  const isKnown = outcome._tag === "Ok"
  const output = isKnown ? outcome.output : Unknown
  const what =
    model.describe?.(input, output) ??
    (isKnown ? `${JSON.stringify(input)} → ${JSON.stringify(output)}` : JSON.stringify(input))
  const called = formatMillis(callNanos)
  const returned = formatMillis(returnNanos)
  const when = isKnown ? `[${called}, ${returned} ms]` : `[${called} ms, …] (outcome unknown)`
  return `${`client ${client}`.padEnd(10)} ${what}  ${when}`
}

/**
 * Formats a time in milliseconds with three decimals, or with six if it is not a whole number of
 * microseconds. While a virtual clock stands still, only the nanoseconds show the order of events (see
 * `History`).
 */
const formatMillis = (nanos: number): string => (nanos / 1_000_000).toFixed(6).replace(/000$/, "")
