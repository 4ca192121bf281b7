import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as TimeSlice from "../../src/internal/util/TimeSlice.ts"

it.effect("after a slow read the next one waits for the rest, but not if the node has been idle since", () =>
  Effect.gen(function* () {
    let [nowMillis, reads] = [0, 0]
    const slices = yield* TimeSlice.makeShared(() => nowMillis, 5, 50)
    yield* Effect.forkScoped(slices.serve, { startImmediately: true })
    const slowRead = slices.run(() => {
      nowMillis += 200
      reads += 1
    })
    yield* slowRead
    yield* Effect.forkChild(slowRead, { startImmediately: true })
    yield* Effect.yieldNow
    yield* TestClock.adjust(49)
    expect(reads).toBe(1)
    yield* TestClock.adjust(1)
    expect(reads).toBe(2)
    nowMillis += 50
    yield* slowRead
    expect(reads).toBe(3)
  })
)
