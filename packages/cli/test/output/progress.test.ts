/**
 * Tests the progress line that the CLI shows during long work, such as a backup. The work reports how many
 * bytes of its current _step_, such as "saving", are done. The terminal is a fake, and the time is virtual.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as LiveLines from "../../src/output/LiveLines.ts"
import * as Progress from "../../src/output/Progress.ts"
import { Screen } from "../support/Screen.ts"

const mebibyte = 2 ** 20

/** The time between two drawings of the progress line. */
const refreshInterval = "200 millis"

it.effect("the progress line shows each step's bytes, rate and time left, and is erased at the end", () =>
  Effect.gen(function* () {
    const screen = new Screen(80, 24)
    /** Reports progress, waits for the next drawing, and returns what the screen then shows. */
    const screenAfter = (label: string, doneMiB: number, totalMiB?: number) => {
      const totalBytes = totalMiB === undefined ? undefined : totalMiB * mebibyte
      return Progress.report({ label, doneBytes: doneMiB * mebibyte, totalBytes }).pipe(
        Effect.andThen(TestClock.adjust(refreshInterval)),
        Effect.map(() => screen.text)
      )
    }

    const work = Effect.gen(function* () {
      // Let the fiber that redraws the line start.
      yield* Effect.yieldNow
      expect(yield* screenAfter("waiting", 0)).toBe("waiting…")
      expect(yield* screenAfter("saving", 0, 1024)).toBe("saving: 0 B of 1.0 GiB")
      // The step has taken 400 ms for 2 MiB. At that rate, the other 1022 MiB take 205 s.
      expect(yield* screenAfter("saving", 2, 1024)).toBe("saving: 2.0 MiB of 1.0 GiB, 5.0 MiB/s, 3m 25s left")
      // It has taken 600 ms for 1100 MiB. That exceeds the estimated total, which is therefore no longer
      // shown.
      expect(yield* screenAfter("saving", 1100, 1024)).toBe("saving: 1.1 GiB, 1.8 GiB/s")
      // A new step does not inherit the rate of the previous one.
      expect(yield* screenAfter("checking", 5)).toBe("checking: 5.0 MiB")
      return "the result of the work"
    })
    expect(yield* Progress.showOn(yield* LiveLines.make(screen), work)).toBe("the result of the work")

    expect(screen.text).toBe("")
    expect(screen.isCursorShown).toBe(true)
  })
)
