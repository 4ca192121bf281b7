/**
 * Tests that the id of a job does not depend on what else its command cancels, or schedules under another
 * name. A job uses its id as an idempotency key, so it must get the same one when an edited handler replays
 * the log.
 *
 * The test calls the `Planner`, which implements `meta.schedule` and `meta.cancel`, as a handler would.
 */
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import type { ApplyMeta } from "../../../src/internal/machines/model/ApplyMeta.ts"
import { Planner } from "../../../src/internal/machines/schedule/Planner.ts"
import { ScheduleTable } from "../../../src/internal/machines/schedule/ScheduleTable.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

class Orders extends StateMachine.Service<Orders>()("test/Orders", {
  state: Schema.Int,
  initial: 0,
  commands: {},
  jobs: { Pay: {}, Mail: {} }
}) {}

it("a job keeps its id when an edited handler first cancels an item or schedules another job", () => {
  const table = new ScheduleTable()
  const planner = new Planner(Orders.internals.machine, table)
  /**
   * Replays the same entry with a handler that calls `edit`, and then schedules two `Pay` jobs. Returns their
   * ids.
   */
  const payTwiceAfter = (edit: () => void) => {
    const bypassesQuota = false
    planner.begin({ index: 7, timestampMillis: 1000, machineVersion: 0 } as ApplyMeta, bypassesQuota)
    edit()
    const keys = ["first", "second"]
    for (const key of keys) planner.schedule("Pay", {}, { key })
    const hasSucceeded = true
    planner.end(hasSucceeded)
    return keys.map((key) => table.withKey(key)!.id)
  }

  const originalIds = payTwiceAfter(() => {})
  assert.notStrictEqual(originalIds[0], originalIds[1])

  const idsAfterCancel = payTwiceAfter(() => planner.cancel("reminder"))
  assert.deepStrictEqual(idsAfterCancel, originalIds)

  const idsAfterMail = payTwiceAfter(() => planner.schedule("Mail", {}))
  assert.deepStrictEqual(idsAfterMail, originalIds)
  // Each replay has replaced the two `Pay` jobs through their keys. The third item is the `Mail` job.
  assert.strictEqual(table.size, 3)
})
