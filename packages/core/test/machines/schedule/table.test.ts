/**
 * Tests the data structures behind a large schedule, without a node.
 *
 * - The `ScheduleTable` holds all _items_ (timers and jobs), and is part of every snapshot.
 * - A `DueQueue` hands out the items that are due, and keeps only a _window_ of 1,024 of them at a time.
 * - The `Planner` implements a handler's `meta.schedule` and `meta.cancel`, and limits the table's size.
 */
import { describe, expect, it, vi } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { ApplyMeta } from "../../../src/internal/machines/model/ApplyMeta.ts"
import * as DueQueue from "../../../src/internal/machines/schedule/DueQueue.ts"
import { type Item, makeItem } from "../../../src/internal/machines/schedule/Item.ts"
import { MemoryStore } from "../../../src/internal/machines/schedule/MemoryStore.ts"
import { Planner } from "../../../src/internal/machines/schedule/Planner.ts"
import * as ScheduleEntry from "../../../src/internal/machines/schedule/ScheduleEntry.ts"
import * as ScheduleRules from "../../../src/internal/machines/schedule/ScheduleRules.ts"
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

describe("a due queue", () => {
  it.effect(
    "returns each item once and in order, whether it was added before or after the queue was made",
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
    "returns every item that is put back for a retry, even if there are more than its window holds",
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

  it.effect.each([
    // The short retry doesn't fit, so the table is read again, which also returns the long one.
    { othersMillis: 1, others: "earlier", returnedCount: 1_026 },
    { othersMillis: 3_600_000, others: "later", returnedCount: 1 }
  ])(
    "returns a short retry on time if $others ones fill its window, and a long one follows",
    ({ othersMillis, returnedCount }) =>
      Effect.gen(function* () {
        let nowMillis = 10
        const queue = yield* DueQueue.make(
          fill(),
          () => nowMillis,
          () => true
        )
        const [short, long, ...others] = yield* queue.take(Infinity)
        for (const item of others.slice(0, 1_024)) queue.retry(item, othersMillis)
        queue.retry(short!, 2)
        queue.retry(long!, 3_600_000)

        nowMillis += 2
        const returned: Array<string> = []
        const takeAll = Effect.map(queue.take(Infinity), (due) => returned.push(...toIds(due)))
        yield* Effect.forkChild(Effect.forever(takeAll))
        yield* TestClock.adjust(0)
        expect(returned).toContain(short!.id)
        expect(returned).toHaveLength(returnedCount)
      })
  )

  it.effect("waits again once it has returned the retries that did not fit into its window", () =>
    Effect.gen(function* () {
      // `take` reads the clock before each look at the table. A queue that never stopped looking would block
      // the event loop, so the clock throws instead.
      let remainingReads = Infinity
      const logMillis = () => {
        remainingReads -= 1
        if (remainingReads < 0) throw new Error("the queue keeps scanning the table")
        return 10
      }
      const queue = yield* DueQueue.make(fill(), logMillis, () => true)
      for (const item of yield* queue.take(Infinity)) queue.retry(item, 0)
      const retried = [...(yield* queue.take(Infinity)), ...(yield* queue.take(Infinity))]
      expect(retried).toHaveLength(items.length)

      remainingReads = 1
      const taking = yield* Effect.forkChild(queue.take(1), { startImmediately: true })
      expect(taking.pollUnsafe()).toBeUndefined()
    })
  )
})

describe("a snapshot of the table", () => {
  /**
   * Takes a snapshot of a table with all `items`, of which the first has failed, and then removes the second.
   */
  const snapshotThenRemoveItem = () => {
    const table = fill()
    // "é" takes two bytes, so a size that is counted in characters would be wrong.
    table.put({ ...items[0]!, state: "Failed", lastError: "é" })
    const { chunks, section } = table.snapshot()
    table.remove(items[1])
    return { chunks, section }
  }

  /** Gives such a snapshot to a new table, in two pieces. The first piece ends inside the first record. */
  const beginRestoration = () => {
    const { chunks, section } = snapshotThenRemoveItem()
    const bytes = Bytes.concat(Array.from(chunks))
    const restored = new ScheduleTable()
    const restoration = restored.restore(section)
    const firstPieceBytes = 3
    restoration.add(bytes.subarray(0, firstPieceBytes))
    restoration.add(bytes.subarray(firstPieceBytes))
    return { restoration, restored }
  }

  it("comes in several chunks, which add up to the size that it declares", () => {
    const { chunks, section } = snapshotThenRemoveItem()
    expect(Array.from(chunks).length).toBeGreaterThan(2)
    expect(Bytes.concat(Array.from(chunks)).byteLength).toBe(section.scheduleBytes)
  })

  it("takes more than one step to decode", () => {
    const { restoration } = beginRestoration()
    const hasMoreSteps = restoration.step?.()
    expect(hasMoreSteps).toBe(true)
  })

  it("restores the items as they were when it was taken, in their order", () => {
    const { restoration, restored } = beginRestoration()
    // `step` decodes a part, and `finish` the rest.
    restoration.step?.()
    restoration.finish()
    restoration.install()

    // The pending items include "1", which was removed after the snapshot.
    const pendingIds = idsByDueTime.filter((id) => id !== "0")
    expect(toIds(restored.iterate({ state: "Pending" }))).toEqual(pendingIds)
    expect(restored.scan({ state: "Failed" }, items.length)).toMatchObject([{ id: "0", lastError: "é" }])
  })
})

describe("the number of failing jobs", () => {
  const failing = { ...items[0]!, attempts: 1 }

  it("follows a job through its attempts, and leaves out timers and failed jobs", () => {
    const table = new ScheduleTable()
    const countAfter = (item: Item) => {
      table.put(item)
      return table.totals({}).failing
    }
    expect(countAfter({ ...failing, id: "timer", kind: "Command" })).toBe(0)
    expect([0, 1, 2].map((attempts) => countAfter({ ...failing, attempts }))).toEqual([0, 1, 1])
    expect(countAfter({ ...failing, state: "Failed" })).toBe(0)
    expect(table.rememberedFailing(failing.name)).toBeUndefined()
  })

  it.each([
    { snapshot: "has it, and no row is read", total: { failing: 1 }, readsRows: false },
    { snapshot: "is from an earlier release, and lacks it", total: {}, readsRows: true }
  ])("is restored for items in rows if the snapshot $snapshot", ({ readsRows, total }) => {
    // This store stands for the rows of a database.
    const rows = new MemoryStore()
    rows.insert(failing)
    rows.insert({ ...failing, id: "new", attempts: 0 })
    const scan = vi.spyOn(rows, "scan")
    const table = new ScheduleTable(() => rows)
    const group = { state: "Pending", kind: "Job", name: failing.name, count: 2, bytes: 0, ...total } as const
    table.restore({ scheduleBytes: 0, scheduleRows: [group] }).install()
    expect(table.totals({})).toMatchObject({ count: 2, failing: 1 })
    expect(scan.mock.calls.length > 0).toBe(readsRows)
  })
})

/**
 * Runs `handler` as one successful command of a state machine that the node's memory quota does not cover.
 * Only the schedule of such a state machine has a fixed limit. `Orders` supplies the command `Fire`, which
 * takes a name, and serves as the timer.
 */
const runWithoutNodeQuota = (table: ScheduleTable, handler: (planner: Planner) => void) => {
  const planner = new Planner({ ...Orders.internals.machine, hasMemoryQuota: false }, table)
  // The planner reads only these fields, and their values don't matter here.
  const meta = { index: 7, timestampMillis: 1000, machineVersion: 0 } as ApplyMeta
  const bypassesQuota = false
  planner.begin(meta, bypassesQuota)
  handler(planner)
  const hasSucceeded = true
  planner.end(hasSucceeded)
}

if (includesSlow)
  describe("a schedule that the node's memory quota does not cover", () => {
    // A timer counts as its payload, its id, name and key, and 40 bytes (see `sizeOf`). So each of these
    // takes between 65,040 bytes and 64 KiB: 128 fit into 8 MiB (8,388,608 bytes), and 129 need at least
    // 8,390,160.
    const largePayload = { name: "a".repeat(65_000) }
    const timersThatFit = 128

    it("is full at 8 MiB, and then accepts a timer only in place of another", () => {
      const table = new ScheduleTable()
      runWithoutNodeQuota(table, (planner) => {
        const scheduleTimer = (key: string) => planner.schedule("Fire", largePayload, { key })
        for (let key = 0; key < timersThatFit; key++) scheduleTimer(`${key}`)
        expect(() => scheduleTimer("more")).toThrow(QuotaExceeded)

        // A timer with an existing key replaces the old one.
        expect(() => scheduleTimer("0")).not.toThrow()

        // A cancellation makes room for a new key.
        planner.cancel("1")
        expect(() => scheduleTimer("more")).not.toThrow()
      })
      expect(table.size).toBe(timersThatFit)
    })
  })

// A `CommandDefect` would fail the command on this node, while a node with more stack applies it.
it.for([
  { method: "schedule", call: (planner: Planner) => planner.schedule("Fire", { name: "a" }, { key: "a" }) },
  { method: "cancel", call: (planner: Planner) => planner.cancel("a") }
])("a stack overflow inside meta.$method is thrown unchanged", ({ call }, { onTestFinished }) => {
  // Where a real overflow strikes depends on V8, so this one is injected into the validation of the key.
  const overflow = new RangeError("Maximum call stack size exceeded")
  const isWellFormed = vi.spyOn(String.prototype, "isWellFormed").mockImplementation(() => {
    throw overflow
  })
  onTestFinished(() => isWellFormed.mockRestore())
  expect(() => runWithoutNodeQuota(new ScheduleTable(), call)).toThrow(overflow)
})

// No leader of this release proposes the entry, but a node that ignored it would diverge from older nodes.
it("an earlier release's ExpireFailed removes the 256 oldest items that had failed by its time", () => {
  const table = new ScheduleTable()
  for (const [index, item] of items.slice(0, 400).entries())
    table.put({ ...item, state: "Failed", dueMillis: index })
  table.put({ ...items[400]!, dueMillis: 0 })
  // These are the bytes that such a leader writes: the code 2, and then JSON.
  const entry = ScheduleEntry.decode(
    new TextEncoder().encode('\u0002{"_tag":"ExpireFailed","untilMillis":299}')
  )
  if (entry._tag !== "ExpireFailed") throw new Error(`the entry was decoded as ${entry._tag}`)
  const expire = () => {
    ScheduleRules.apply(table, entry, { index: 1, term: 1, timestampMillis: 1_000 } as ApplyMeta)
    return table.scan({ state: "Failed" }, 1)[0]!.dueMillis
  }
  expect([expire(), expire(), expire()]).toEqual([256, 300, 300])
  expect(table.totals({ state: "Pending" }).count).toBe(1)
})
