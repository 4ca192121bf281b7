/**
 * The items of a schedule in the order in which they become due. Only the leader has such queues, each for one term, so a
 * follower pays nothing for the order.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Order from "effect/Order"
import type * as Scope from "effect/Scope"
import { fastest } from "../consensus/Timestamps.ts"
import { PriorityQueue } from "../model/PriorityQueue.ts"
import type { Item, ScheduleTable } from "./ScheduleTable.ts"

export interface DueQueue {
  /** Waits until an item is due, and returns at most `max` of those that are, the oldest first. */
  readonly take: (max: number) => Effect.Effect<ReadonlyArray<Item>>
  /** Returns an item that was taken, so that it is taken again after this delay, if it is still in the table. */
  readonly retry: (item: Item, delayMillis: number) => void
}

interface Waiting {
  readonly item: Item
  readonly dueMillis: number
  /** Items that are due at the same time keep the order in which they were scheduled. */
  readonly arrival: number
}

const order = Order.make<Waiting>(
  (a, b) => Math.sign(a.dueMillis - b.dueMillis || a.arrival - b.arrival) as -1 | 0 | 1
)

/** Follows the items for which `accepts` holds, until the Scope closes. `logMillis` is the log's time now. */
export const make = Effect.fnUntraced(function* (
  table: ScheduleTable,
  logMillis: () => number,
  accepts: (item: Item) => boolean
): Effect.fn.Return<DueQueue, never, Scope.Scope> {
  const heap = new PriorityQueue(order)
  const changed = Latch.makeUnsafe(false)
  const isPending = ({ item }: Waiting) => table.get(item.id) === item
  let arrivals = 0

  const add = (item: Item, dueMillis: number): void => {
    // Cancelled items stay in the heap until they are due, which may be in years.
    if (heap.size > 2 * table.size + 64) heap.replace(heap.values().filter(isPending))
    const waiting = { item, dueMillis, arrival: arrivals++ }
    heap.add(waiting)
    if (heap.peek() === waiting) changed.openUnsafe()
  }
  const offer = (item: Item): void => {
    if (accepts(item)) add(item, item.dueMillis)
  }
  yield* Effect.acquireRelease(
    Effect.sync(() => {
      for (const item of table.all()) offer(item)
      return table.onAdded(offer)
    }),
    (stop) => Effect.sync(stop)
  )

  const take: DueQueue["take"] = Effect.fnUntraced(function* (max) {
    while (true) {
      const nowMillis = logMillis()
      const due: Array<Item> = []
      while (due.length < max && (heap.peek()?.dueMillis ?? Infinity) <= nowMillis) {
        const next = heap.take()!
        if (isPending(next)) due.push(next.item)
      }
      if (due.length > 0) return due
      changed.closeUnsafe()
      const first = heap.peek()
      yield* first === undefined
        ? changed.await
        : Effect.timeoutOption(changed.await, toSleepMillis(first.dueMillis - nowMillis))
      // The latch opens while an entry is applied, which must end first.
      yield* Effect.yieldNow
    }
  })

  return { take, retry: (item, delayMillis) => add(item, logMillis() + delayMillis) }
})

/** The log's time runs faster than the monotonic clock while it catches up with a wall clock that has jumped. */
const toSleepMillis = (remainingMillis: number): number =>
  Math.ceil(remainingMillis > 100 ? remainingMillis / fastest : remainingMillis)
