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
  const payTwiceAfter = (edit: () => void) => {
    planner.begin({ index: 7, timestampMillis: 1000, machineVersion: 0 } as ApplyMeta, false)
    edit()
    const keys = ["first", "second"]
    for (const key of keys) planner.schedule("Pay", {}, { key })
    planner.end(true)
    return keys.map((key) => table.withKey(key)!.id)
  }
  const ids = payTwiceAfter(() => {})
  assert.notStrictEqual(ids[0], ids[1])
  assert.deepStrictEqual(
    payTwiceAfter(() => planner.cancel("reminder")),
    ids
  )
  assert.deepStrictEqual(
    payTwiceAfter(() => planner.schedule("Mail", {})),
    ids
  )
  assert.strictEqual(table.size, 3)
})
