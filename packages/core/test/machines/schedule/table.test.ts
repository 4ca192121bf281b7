/** A schedule that is larger than a due queue's window, and than a chunk of a snapshot. */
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

const items = Array.from({ length: 3_000 }, (_, at) =>
  makeItem({
    id: `${at}`,
    name: `Job${at % 3}`,
    kind: "Job",
    dueMillis: (at * 7) % 10,
    payload: new Uint8Array(200)
  })
)
const toIds = (some: Iterable<Item>) => Array.from(some, ({ id }) => id)
const inOrder = toIds(items.toSorted((a, b) => a.dueMillis - b.dueMillis))

const fill = (table = new ScheduleTable()) => {
  for (const item of items) table.put(item)
  return table
}

it.effect("a due queue returns each item once and in order, whether it was there before or came later", () =>
  Effect.gen(function* () {
    const table = new ScheduleTable()
    const makeQueue = DueQueue.make(
      table,
      () => 10,
      () => true
    )
    const early = yield* makeQueue
    table.put({ ...items[0]!, id: "running", dueMillis: 9 })
    expect(toIds(yield* early.take(5))).toEqual(["running"])
    fill(table)
    expect(toIds(yield* early.take(Infinity))).toEqual(inOrder)
    table.remove({ id: "running" })
    expect(toIds(yield* (yield* makeQueue).take(Infinity))).toEqual(inOrder)
  })
)

it.effect("a due queue loses no retry that its window has no space for", () =>
  Effect.gen(function* () {
    const queue = yield* DueQueue.make(
      fill(),
      () => 10,
      () => true
    )
    for (const item of yield* queue.take(Infinity)) queue.retry(item, 0)
    const held = yield* queue.take(Infinity)
    expect(held.length).toBeLessThan(items.length)
    expect(toIds([...held, ...(yield* queue.take(Infinity))]).sort()).toEqual(inOrder.toSorted())
  })
)

it("a snapshot comes in chunks, ignores later changes, and is restored in steps with its order", () => {
  const table = fill()
  table.put({ ...items[0]!, state: "Failed", lastError: "é" })
  const { chunks, section } = table.snapshot()
  table.remove(items[1])
  expect(Array.from(chunks).length).toBeGreaterThan(2)
  const bytes = Bytes.concat(Array.from(chunks))
  expect(bytes.byteLength).toBe(section.scheduleBytes)

  const restored = new ScheduleTable()
  const restoration = restored.restore(section)
  restoration.add(bytes.subarray(0, 3))
  restoration.add(bytes.subarray(3))
  expect(restoration.step?.()).toBe(true)
  restoration.finish()
  restoration.install()
  expect(toIds(restored.iterate({ state: "Pending" }))).toEqual(inOrder.slice(1))
  expect(restored.scan({ state: "Failed" }, 5)).toMatchObject([{ id: "0", lastError: "é" }])
})

if (includesSlow)
  it("the schedule of a machine with its own quota is full at 8 MiB, but accepts a replacement", () => {
    const table = new ScheduleTable()
    const planner = new Planner({ ...Orders.internals.machine, hasMemoryQuota: false }, table)
    const plan = (key: string) => planner.schedule("Fire", { name: "a".repeat(65_000) }, { key })
    planner.begin({ index: 7, timestampMillis: 1000, machineVersion: 0 } as ApplyMeta, false)
    for (let at = 0; at < 128; at++) plan(`${at}`)
    expect(() => plan("more")).toThrow(QuotaExceeded)
    plan("0")
    planner.cancel("1")
    plan("more")
    planner.end(true)
    expect(table.size).toBe(128)
  })
