/**
 * Tests how the scenario `overload` turns the results of single calls into figures. The results are made up.
 *
 * A call is _due_ when the load generator should begin it, and its latency counts from then. _Goodput_ is the
 * rate of answers during the load, as a percentage of the cluster's capacity. It leaves out the first two
 * seconds, the _lead-in_, in which even an overloaded server still answers in time.
 */
import { expect, it } from "@effect/vitest"
import type { Result } from "../src/overload/Callers.ts"
import * as Figures from "../src/overload/Figures.ts"

const loadSeconds = 4
/** Also the capacity of the imagined cluster, so answering all calls is a goodput of 100%. */
const callsPerSecond = 10

/** The results of the calls that are due at the start of this second, which counts from 0. */
const callsIn = (
  second: number,
  {
    beganLateMillis = 0,
    latencyMillis = 10,
    outcome = "answered"
  }: { beganLateMillis?: number; latencyMillis?: number; outcome?: Result["outcome"] } = {}
) =>
  Array.from({ length: callsPerSecond }, (_, index): Result => {
    const dueMillis = 1000 * second + index
    return {
      dueMillis,
      beganMillis: dueMillis + beganLateMillis,
      endedMillis: dueMillis + latencyMillis,
      outcome
    }
  })

it("answers during the lead-in, and answers after the end of the load, count for neither goodput nor latency", () => {
  const results = [
    ...callsIn(0),
    ...callsIn(1),
    // Only these count: ten answers in the two seconds after the lead-in.
    ...callsIn(2),
    // These are answered at 4.5 s, when the load has ended.
    ...callsIn(3, { latencyMillis: 1500 })
  ]
  expect(Figures.summarize(results, loadSeconds, callsPerSecond)).toMatchObject({
    goodputPercent: 50,
    p99Millis: 10
  })
})

it("a load without answers has no latency figures, but has the shares of refused, abandoned and punctual calls", () => {
  const results = [
    ...callsIn(2, { outcome: "refused" }),
    // A call is punctual if it begins at most 250 ms late.
    ...callsIn(3, { outcome: "abandoned", latencyMillis: 2000, beganLateMillis: 300 }),
    // These are due after the end of the load, so they are ignored.
    ...callsIn(4)
  ]
  expect(Figures.summarize(results, loadSeconds, callsPerSecond)).toEqual({
    goodputPercent: 0,
    worstSecondPercent: 0,
    refusedPercent: 50,
    abandonedPercent: 50,
    failedPercent: 0,
    punctualPercent: 50
  })
})

it("a cluster counts as back to normal from the second after the last one with slow or refused calls", () => {
  // A call is slow if it takes more than a second.
  const slowInSecond1 = [...callsIn(0), ...callsIn(1, { latencyMillis: 1500 }), ...callsIn(2)]
  expect(Figures.findRecoverySecond(slowInSecond1)).toBe(2)

  const alsoRefusedInSecond3 = [...slowInSecond1, ...callsIn(3, { outcome: "refused" }), ...callsIn(4)]
  expect(Figures.findRecoverySecond(alsoRefusedInSecond3)).toBe(4)
})
