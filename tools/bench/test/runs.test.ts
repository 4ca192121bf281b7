import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Measurement } from "../src/Measurement.ts"
import * as Runs from "../src/Runs.ts"
import * as WarmUp from "../src/WarmUp.ts"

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

it("a ratio is computed within each run, and one lost run makes the result mixed", () => {
  const ratios = Runs.ratiosOf(toRuns([1, 50, 900], [240], [60]), toRuns([100], [200], [100]), "micros")
  expect(Runs.formatRange(ratios, 2)).toBe("0.50–1.20")
  expect(Runs.formatResult(ratios, "lower")).toBe("**mixed**")
  expect(Runs.formatVerdict(ratios, { atMost: 0.55 })).toBe("≤0.55: **missed** in 2 of 3")
  expect(Runs.formatResult([0.5, 0.99, 0.1], "lower")).toBe("win")
  expect(Runs.formatResult([0.5, 0.1], "lower")).toBe("too few runs")
  expect(Runs.formatResult([0.5, 1, 0.9], "higher")).toBe("**loss**")
})

it.effect.each([
  { when: "both figures are steady", position: "later", turns: [900], seconds: 10 },
  {
    when: "the slower subject has stopped falling",
    position: "later",
    turns: [900, 800, 700, 600, 500],
    seconds: 16
  },
  { when: "the first load has had 100,000 operations", position: "first", turns: [900], seconds: 103 },
  { when: "it has taken four minutes", position: "later", turns: [], seconds: 241 }
] as const)("a warm-up ends when $when", ({ position, seconds, turns }) =>
  Effect.gen(function* () {
    const toSubject = (toMicros: (turn: number) => number) => {
      let turn = 0
      return () => Effect.sync(() => ({ serverCpuMicrosPerOp: toMicros(turn++), perSecond: 1000 }))
    }
    const slower = toSubject((turn) => turns[turn] ?? turns.at(-1) ?? 900 * 0.9 ** turn)
    expect(yield* WarmUp.untilSteady(position, [toSubject(() => 50), slower])).toEqual([
      { coldCpuMicrosPerOp: 50, warmUpSeconds: seconds },
      { coldCpuMicrosPerOp: 900, warmUpSeconds: seconds }
    ])
  })
)
