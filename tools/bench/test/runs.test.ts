/**
 * Tests, with made-up figures, how the benchmark sums up several runs, and when it ends a warm-up.
 *
 * A _run_ starts new servers, and repeats each measurement in several _rounds_. A _subject_ is one of the
 * systems that are compared, and a _ratio_ is our figure divided by that of the other subject.
 */
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Measurement } from "../src/Measurement.ts"
import * as Runs from "../src/Runs.ts"
import * as WarmUp from "../src/WarmUp.ts"

/** The measurements of one subject. Each argument is a run, and lists the figure `micros` of its rounds. */
const toRuns = (...runs: ReadonlyArray<ReadonlyArray<number>>) =>
  runs.flatMap((rounds, run) =>
    rounds.map((micros, round): Measurement => ({
      scenario: "test",
      subject: "any",
      case: {},
      run: run + 1,
      round: round + 1,
      figures: { micros },
      machineLoad: 0
    }))
  )

describe("the comparison of several runs", () => {
  // The median of our first run is 50, so the ratios are 50 / 100, 240 / 200 and 60 / 100.
  const ours = toRuns([1, 50, 900], [240], [60])
  const theirs = toRuns([100], [200], [100])
  const ratios = Runs.ratiosOf(ours, theirs, "micros")

  it("computes a ratio within each run, and shows the range of these ratios", () => {
    expect(Runs.formatRange(ratios, 2)).toBe("0.50–1.20")
  })

  it("says in how many runs a limit was missed", () => {
    expect(Runs.formatBudget(ratios, { atMost: 0.55 })).toBe("≤0.55: **missed** in 2 of 3")
  })

  // The second argument of `formatResult` says whether a lower or a higher figure is better.
  it("is mixed if we lose one run and win the others", () => {
    expect(Runs.formatResult(ratios, "lower")).toBe("**mixed**")
  })

  it("is a win if we win every run, however narrowly", () => {
    expect(Runs.formatResult([0.5, 0.99, 0.1], "lower")).toBe("win")
  })

  it("is a loss if we win no run, and a tie is not a win", () => {
    expect(Runs.formatResult([0.5, 1, 0.9], "higher")).toBe("**loss**")
  })

  it("has no result with fewer than three runs", () => {
    expect(Runs.formatResult([0.5, 0.1], "lower")).toBe("too few runs")
  })
})

/**
 * A warm-up measures each subject for one cold second, and then in _turns_ of three seconds, until its CPU
 * time per operation is steady. It takes at least three turns to see that. `position` says whether the load
 * is the first that the servers get.
 */
describe("a warm-up", () => {
  const secondsAfterTurns = (turns: number) => 1 + 3 * turns

  /**
   * A fake subject that does 1,000 operations per second, and returns at once. `microsIn` gives the CPU time
   * of an operation in each turn, where turn 0 is the cold second.
   */
  const makeSubject = (microsIn: (turn: number) => number) => {
    let turn = 0
    return () =>
      Effect.sync(() => {
        const figures = { serverCpuMicrosPerOp: microsIn(turn), perSecond: 1000 }
        turn++
        return figures
      })
  }

  // Each case has a subject that always takes 50 µs, and a slow one that starts at 900 µs.
  it.effect.each([
    {
      when: "the CPU time of both subjects is steady",
      position: "later",
      slowMicrosIn: () => 900,
      seconds: secondsAfterTurns(3)
    },
    {
      when: "the CPU time of the slow subject has stopped falling",
      position: "later",
      // It reaches 500 µs in turn 4, and turn 5 shows that it stays there.
      slowMicrosIn: (turn: number) => Math.max(500, 900 - 100 * turn),
      seconds: secondsAfterTurns(5)
    },
    {
      when: "the first load is steady and has also had 100,000 operations",
      position: "first",
      slowMicrosIn: () => 900,
      // A turn has 3,000 operations.
      seconds: secondsAfterTurns(34)
    },
    {
      when: "it has taken four minutes, even if the CPU time still falls",
      position: "later",
      slowMicrosIn: (turn: number) => 900 * 0.9 ** turn,
      seconds: secondsAfterTurns(80)
    }
  ] as const)("ends when $when", ({ position, seconds, slowMicrosIn }) =>
    Effect.gen(function* () {
      const subjects = [makeSubject(() => 50), makeSubject(slowMicrosIn)]
      expect(yield* WarmUp.untilSteady(position, subjects)).toEqual([
        { coldCpuMicrosPerOp: 50, warmUpSeconds: seconds },
        { coldCpuMicrosPerOp: 900, warmUpSeconds: seconds }
      ])
    })
  )
})
