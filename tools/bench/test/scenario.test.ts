/** Tests the loop with which the benchmarks measure several systems in turns. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { type Bench, measureInTurns } from "../src/Scenario.ts"

it.effect("the subjects take turns, in the reverse order in every second round", () =>
  Effect.gen(function* () {
    const turns: Array<string> = []
    const bench: Bench = {
      rounds: 3,
      seconds: 1,
      isQuick: false,
      only: "",
      directory: ".",
      report: ({ round, subject }) => Effect.sync(() => void turns.push(`${subject}${round}`))
    }
    const variants = ["A", "B"].map((subject) => ({ subject, case: {}, measure: Effect.succeed({}) }))

    yield* measureInTurns(bench, variants)

    expect(turns).toEqual(["A1", "B1", "B2", "A2", "A3", "B3"])
  })
)
