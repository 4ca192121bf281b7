/**
 * Tests the data structures behind a large schedule, without a node. The `ScheduleTable` holds all _items_
 * (timers and jobs). A `DueQueue` hands out those that are due, and keeps only a _window_ of 1,024 of them at
 * a time.
 */
import { expect, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import type { ApplyMeta } from "../../../src/internal/machines/model/ApplyMeta.ts"
import * as DueQueue from "../../../src/internal/machines/schedule/DueQueue.ts"
import { type Item, makeItem } from "../../../src/internal/machines/schedule/Item.ts"
import { Planner } from "../../../src/internal/machines/schedule/Planner.ts"
import { ScheduleTable } from "../../../src/internal/machines/schedule/ScheduleTable.ts"
import { QuotaExceeded } from "../../../src/RaftError.ts"
import { Orders } from "../../support/Orders.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

/**
 * More items than fit into a window, or into two snapshot chunks of 256 KiB. Their due times, from 0 to 9,
 * are not in the order of their ids.
 */
const items = Array.from({ length: 3_000 }, (_, index) =>
  makeItem({
    id: `${index}`,
    name: `Job${index % 3}`,
    kind: "Job",
    dueMillis: (index * 7) % 10,
    payload: new Uint8Array(200)
  })
)
const toIds = (some: Iterable<Item>) => Array.from(some, ({ id }) => id)
const idsByDueTime = toIds(items.toSorted((a, b) => a.dueMillis - b.dueMillis))

const fill = (table = new ScheduleTable()) => {
  for (const item of items) table.put(item)
  return table
}

/** Makes a queue that accepts every item. Its clock stands at 10, so all of them are due. */
const makeQueue = (table: ScheduleTable) => {
  const logMillis = () => 10
  const accepts = () => true
  return DueQueue.make(table, logMillis, accepts)
}

it.effect(
  "a due queue returns each item once and in order, whether it was added before or after the queue was made",
  () =>
    Effect.gen(function* () {
      // This queue is older than the items. One of them is taken first, and must not be returned again when
      // the others overflow the window.
      const table = new ScheduleTable()
      const earlyQueue = yield* makeQueue(table)
      table.put({ ...items[0]!, id: "running", dueMillis: 9 })
      expect(toIds(yield* earlyQueue.take(5))).toEqual(["running"])
      fill(table)
      expect(toIds(yield* earlyQueue.take(Infinity))).toEqual(idsByDueTime)

      // This queue finds the items in the table.
      table.remove({ id: "running" })
      const lateQueue = yield* makeQueue(table)
      expect(toIds(yield* lateQueue.take(Infinity))).toEqual(idsByDueTime)
    })
)

it.effect(
  "a due queue returns every item that is put back for a retry, even if there are more than its window holds",
  () =>
    Effect.gen(function* () {
      const queue = yield* makeQueue(fill())
      for (const item of yield* queue.take(Infinity)) queue.retry(item, 0)
      const fromWindow = yield* queue.take(Infinity)
      expect(fromWindow.length).toBeLessThan(items.length)
      const fromTable = yield* queue.take(Infinity)
      expect(toIds([...fromWindow, ...fromTable]).sort()).toEqual(idsByDueTime.toSorted())
    })
)

it("a snapshot comes in chunks, ignores later changes, and is restored in steps with its order", () => {
  const table = fill()
  // "é" takes two bytes, so a size that is counted in characters would be wrong.
  table.put({ ...items[0]!, state: "Failed", lastError: "é" })
  const { chunks, section } = table.snapshot()
  table.remove(items[1])
  expect(Array.from(chunks).length).toBeGreaterThan(2)
  const bytes = Bytes.concat(Array.from(chunks))
  expect(bytes.byteLength).toBe(section.scheduleBytes)

  // The first piece ends inside the first record. `step` decodes a part, and says that more is left.
  const restored = new ScheduleTable()
  const restoration = restored.restore(section)
  restoration.add(bytes.subarray(0, 3))
  restoration.add(bytes.subarray(3))
  expect(restoration.step?.()).toBe(true)
  restoration.finish()
  restoration.install()
  // Item 1, which was removed after the snapshot, is there. Item 0 is the failed one.
  expect(toIds(restored.iterate({ state: "Pending" }))).toEqual(idsByDueTime.slice(1))
  expect(restored.scan({ state: "Failed" }, 5)).toMatchObject([{ id: "0", lastError: "é" }])
})

if (includesSlow)
  it("the schedule of a state machine with its own quota is full at 8 MiB, but accepts a timer that replaces another", () => {
    const table = new ScheduleTable()
    // The planner implements `meta.schedule` and `meta.cancel`. All calls here belong to one command.
    const planner = new Planner({ ...Orders.internals.machine, hasMemoryQuota: false }, table)
    const plan = (key: string) => planner.schedule("Fire", { name: "a".repeat(65_000) }, { key })
    planner.begin({ index: 7, timestampMillis: 1000, machineVersion: 0 } as ApplyMeta, false)
    const timersThatFit = 128
    for (let key = 0; key < timersThatFit; key++) plan(`${key}`)
    expect(() => plan("more")).toThrow(QuotaExceeded)

    // There is still space for a timer with an existing key, and for a new one after a cancellation.
    plan("0")
    planner.cancel("1")
    plan("more")
    planner.end(true)
    expect(table.size).toBe(timersThatFit)
  })
