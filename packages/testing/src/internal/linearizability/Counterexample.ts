/**
 * Describes a history without a valid order: the longest order found, the state after it, and the operations
 * that do not fit. The numbers in brackets are the times of call and return in milliseconds, as in a trace.
 */
import type { Operation } from "./History.ts"
import { type Model, Unknown } from "./Model.ts"
import type { DeadEnd } from "./Search.ts"

/** Number of operations shown before the end of the order. */
const shownPlaced = 12

/** Number of operations shown after those that do not fit. */
const shownNext = 5

export interface Counterexample<State, Input, Output> extends DeadEnd<State, Input, Output> {
  /**
   * The first of the remaining successful operations. The search looks ahead, so the wrong answer may be one
   * of these.
   */
  readonly next: ReadonlyArray<Operation<Input, Output>>
}

export const toCounterexample = <State, Input, Output>(
  deadEnd: DeadEnd<State, Input, Output>,
  operations: ReadonlyArray<Operation<Input, Output>>
): Counterexample<State, Input, Output> => {
  const shown = new Set([...deadEnd.placed, ...deadEnd.unplaced, ...deadEnd.needLater])
  const rest = operations.filter((operation) => operation.outcome._tag === "Ok" && !shown.has(operation))
  return { ...deadEnd, next: rest.sort((one, other) => one.callNanos - other.callNanos).slice(0, shownNext) }
}

export const renderCounterexample = <State, Input, Output>(
  model: Model<State, Input, Output>,
  { placed, state, unplaced, overdue, needLater, next }: Counterexample<State, Input, Output>
): string => {
  const shown = placed.slice(-shownPlaced)
  const hidden = placed.length - shown.length
  const describeState = model.describeState ?? ((state: State) => JSON.stringify(state))
  const line = (operation: Operation<Input, Output>) => `  ${describe(model, operation)}`
  return [
    `the longest order found has ${placed.length} operations${hidden > 0 ? `; after ${hidden} others` : ""}:`,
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

const describe = <State, Input, Output>(
  model: Model<State, Input, Output>,
  { client, input, outcome, callNanos, returnNanos }: Operation<Input, Output>
): string => {
  const isKnown = outcome._tag === "Ok"
  const output = isKnown ? outcome.output : Unknown
  const what =
    model.describe?.(input, output) ??
    (isKnown ? `${JSON.stringify(input)} → ${JSON.stringify(output)}` : JSON.stringify(input))
  const [called, returned] = [callNanos, returnNanos].map(formatMillis)
  const when = isKnown ? `[${called}, ${returned} ms]` : `[${called} ms, …] (outcome unknown)`
  return `${`client ${client}`.padEnd(10)} ${what}  ${when}`
}

/**
 * Nanoseconds are shown only if there are any. Under a virtual clock, they give the order within one moment.
 */
const formatMillis = (nanos: number): string => (nanos / 1_000_000).toFixed(6).replace(/000$/, "")
