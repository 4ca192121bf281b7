/**
 * A node takes a single tracer, but a test cluster has several for each node: for the trace, for the safety
 * checks, and so on. This file combines them.
 */
import type { RaftTrace } from "@effect-raft/core/unstable"

/** Returns a tracer that calls the given ones in order. If one throws, the later ones are not called. */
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

/** Combines callbacks into one. Returns `undefined` if there are none, so that the node can skip the call. */
const callAll = <A>(
  calls: ReadonlyArray<((value: A) => void) | undefined>
): ((value: A) => void) | undefined => {
  const given = calls.filter((call) => call !== undefined)
  if (given.length <= 1) return given[0]
  return (value) => {
    for (const call of given) call(value)
  }
}

/**
 * Like `callAll`, for two arguments. A single function with a rest parameter would allocate an array for each
 * call.
 */
const callAllWithTwo = <A, B>(
  calls: ReadonlyArray<((first: A, second: B) => void) | undefined>
): ((first: A, second: B) => void) | undefined => {
  const given = calls.filter((call) => call !== undefined)
  if (given.length <= 1) return given[0]
  return (first, second) => {
    for (const call of given) call(first, second)
  }
}
