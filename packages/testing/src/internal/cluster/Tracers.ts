import type { RaftTrace } from "@effect-raft/core/unstable"

/** Combines several tracers, which are called in this order. */
export const combineTracers = (tracers: ReadonlyArray<RaftTrace.RaftTracer>): RaftTrace.RaftTracer => ({
  onStart: callAllWithTwo(tracers.map((tracer) => tracer.onStart)),
  onEvent: callAll(tracers.map((tracer) => tracer.onEvent)),
  onStep: callAll(tracers.map((tracer) => tracer.onStep)),
  onTurn: callAll(tracers.map((tracer) => tracer.onTurn)),
  onSend: callAllWithTwo(tracers.map((tracer) => tracer.onSend)),
  onRestored: callAll(tracers.map((tracer) => tracer.onRestored)),
  onApplied: callAllWithTwo(tracers.map((tracer) => tracer.onApplied)),
  onStop: callAll(tracers.map((tracer) => tracer.onStop))
})

/** Combines functions into one; `undefined` if there are none. */
const callAll = <A>(
  calls: ReadonlyArray<((value: A) => void) | undefined>
): ((value: A) => void) | undefined => {
  const given = calls.filter((call) => call !== undefined)
  if (given.length <= 1) return given[0]
  return (value) => {
    for (const call of given) call(value)
  }
}

/** Combines callbacks with two arguments into one. A rest parameter would allocate an array for each call. */
const callAllWithTwo = <A, B>(
  calls: ReadonlyArray<((first: A, second: B) => void) | undefined>
): ((first: A, second: B) => void) | undefined => {
  const given = calls.filter((call) => call !== undefined)
  if (given.length <= 1) return given[0]
  return (first, second) => {
    for (const call of given) call(first, second)
  }
}
