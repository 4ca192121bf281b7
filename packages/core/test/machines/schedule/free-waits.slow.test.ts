/** The bound on free waits, without a node. `lanes.slow.test.ts` tests the waits themselves. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as DueQueue from "../../../src/internal/machines/schedule/DueQueue.ts"
import * as FreeWaits from "../../../src/internal/machines/schedule/FreeWaits.ts"
import { ScheduleTable } from "../../../src/internal/machines/schedule/ScheduleTable.ts"

// This uses the real clock, because `TestClock` is slow with so many sleeps. The waits end with the Scope.
it.live("while 100,000 jobs have free waits, that of another is refused until one is forgotten", () =>
  Effect.gen(function* () {
    const table = new ScheduleTable()
    const nowMillis = () => 0
    const waitMillis = 5 * 60_000
    const freeWaits = yield* FreeWaits.make(
      "Deliver",
      table,
      yield* DueQueue.make(table, nowMillis, () => true),
      { nowMillis, wallMillis: nowMillis }
    )
    const ids = Array.from({ length: 100_000 }, (_, index) => `${index}-0`)
    assert.isTrue(ids.every((id) => freeWaits.tryBegin(id, waitMillis, "429")))

    assert.isFalse(freeWaits.tryBegin("another", waitMillis, "429"))
    assert.isFalse(freeWaits.isWaiting("another"))

    freeWaits.forget(ids[0]!)
    assert.isTrue(freeWaits.tryBegin("another", waitMillis, "429"))
  })
)
