import { expect, it } from "@effect/vitest"
import type { Result } from "../src/overload/Callers.ts"
import * as Figures from "../src/overload/Figures.ts"

/** Ten calls that are due in this second. */
const makeSecond = (
  second: number,
  tookMillis: number,
  outcome: Result["outcome"] = "answered",
  lateMillis = 0
) =>
  Array.from({ length: 10 }, (_, at): Result => {
    const dueMillis = 1000 * second + at
    return { dueMillis, beganMillis: dueMillis + lateMillis, endedMillis: dueMillis + tookMillis, outcome }
  })

it("answers in the first seconds of a load spike, and those after its end, are no goodput", () => {
  const results = [makeSecond(0, 10), makeSecond(1, 10), makeSecond(2, 10), makeSecond(3, 1500)].flat()
  expect(Figures.summarize(results, 4, 10)).toMatchObject({ goodputPercent: 50, p99Millis: 10 })
})

it("a load spike without answers has no latency, and says how many calls began late", () => {
  const results = [
    makeSecond(2, 10, "refused"),
    makeSecond(3, 2000, "abandoned", 300),
    makeSecond(4, 10)
  ].flat()
  expect(Figures.summarize(results, 4, 10)).toEqual({
    goodputPercent: 0,
    worstSecondPercent: 0,
    refusedPercent: 50,
    abandonedPercent: 50,
    failedPercent: 0,
    punctualPercent: 50
  })
})

it("a cluster is normal only after the last second with slow or refused calls", () => {
  const slow = [makeSecond(0, 10), makeSecond(1, 1500), makeSecond(2, 10)].flat()
  expect(Figures.findNormalSecond(slow)).toBe(2)
  expect(Figures.findNormalSecond([...slow, ...makeSecond(3, 10, "refused"), ...makeSecond(4, 10)])).toBe(4)
})
