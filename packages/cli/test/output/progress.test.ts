import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as LiveLines from "../../src/output/LiveLines.ts"
import * as Progress from "../../src/output/Progress.ts"
import { Screen } from "../support/Screen.ts"

const mebibyte = 2 ** 20

it.effect("a terminal shows the bytes, the rate and the time left of each step, and nothing at the end", () =>
  Effect.gen(function* () {
    const screen = new Screen(80, 24)
    const after = (label: string, done: number, total?: number) =>
      Progress.report({ label, doneBytes: done * mebibyte, totalBytes: total && total * mebibyte }).pipe(
        Effect.andThen(TestClock.adjust("200 millis")),
        Effect.map(() => screen.text)
      )
    const work = Effect.all([
      Effect.as(Effect.yieldNow, ""),
      after("waiting", 0),
      after("saving", 0, 1024),
      after("saving", 2, 1024),
      after("saving", 1100, 1024),
      after("checking", 5)
    ])
    expect(yield* Progress.showOn(yield* LiveLines.make(screen), work)).toEqual([
      "",
      "waiting…",
      "saving: 0 B of 1.0 GiB",
      "saving: 2.0 MiB of 1.0 GiB, 5.0 MiB/s, 3m 25s left",
      "saving: 1.1 GiB, 1.8 GiB/s",
      "checking: 5.0 MiB"
    ])
    expect([screen.text, screen.isCursorShown]).toEqual(["", true])
  })
)
