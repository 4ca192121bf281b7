/**
 * Limits all slow live queries of a node together to a quarter of its time.
 *
 * A subscriber that needs a slow run waits for a slot, and each slow run is followed by a rest. The slot
 * takes the subscriber's next item on its behalf. So no write can outdate the run before it is used, and a
 * subscriber that does not read holds up nobody.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { Subscription } from "../model/Handler.ts"

const share = 1 / 4

/** A longer run counts as this long, because the process was probably suspended during it. */
const maxRunMillis = 1000

/**
 * If a query is new or has been cheap for this long, one slow run is blamed on the garbage collector or the
 * host.
 */
const trustedAfterMillis = 10_000

/**
 * What is known of a query's runs. Outside of a slot, a subscription throws it instead of running a slow
 * query.
 */
export class Cost {
  lastMillis = 0
  isSlow = false
  /** `Infinity` after a slow run. */
  cheapSinceMillis = -Infinity
}

export const make = (
  nowMillis: () => number,
  runFork: (effect: Effect.Effect<void>) => void,
  time: (name: string, step: () => void) => void
) => {
  /**
   * Weighted fair queuing: subscribers go in the order in which they would finish if all ran at once, so a
   * query of 10 ms does not wait for ten searches. Each would have had `servedMillis` by now, and the values
   * say at which reading it would finish.
   */
  const waiting = new Map<() => void, number>()
  let servedMillis = 0
  let restUntilMillis = -Infinity
  let isServing = false
  let isInSlot = false

  const recordRun = (cost: Cost, beganMillis: number): void => {
    const endMillis = nowMillis()
    const tookMillis = Math.min(endMillis - beganMillis, maxRunMillis)
    const isCheap = tookMillis <= TimeSlice.sliceMillis
    cost.lastMillis = tookMillis
    cost.isSlow = !isCheap && beganMillis - cost.cheapSinceMillis < trustedAfterMillis
    cost.cheapSinceMillis = isCheap ? Math.min(cost.cheapSinceMillis, beganMillis) : Infinity
    if (!cost.isSlow) return
    const dueMillis = Math.max(restUntilMillis, endMillis - tookMillis) + tookMillis / share
    // Hundreds of queries can turn slow at once, outside of any slot. The others must not pay for that for
    // minutes.
    restUntilMillis = Math.min(dueMillis, endMillis + maxRunMillis / share)
    servedMillis += tookMillis / Math.max(1, waiting.size)
  }

  const takeSlot = (): void => {
    const [first, ...others] = Array.from(waiting.keys()).sort((a, b) => waiting.get(a)! - waiting.get(b)!)
    isInSlot = true
    first?.()
    isInSlot = false
    // Others may have waited for the same runs, which the next write would outdate again.
    const isOver = TimeSlice.begin(nowMillis)
    for (const serve of others) if (!isOver()) serve()
  }

  const serveAll = Effect.gen(function* () {
    isServing = true
    while (waiting.size > 0) {
      // Even without a rest, the replies and the cheap queries of a write go first.
      yield* Effect.sleep(Math.max(restUntilMillis - nowMillis(), TimeSlice.sliceMillis))
      if (nowMillis() >= restUntilMillis) time("a read", takeSlot)
    }
    isServing = false
  })

  /** While `source` needs a slow run, the result has no item. `onReady` is called after its slot. */
  const pace = <Item>(source: Subscription<Item>, onReady: () => void): Subscription<Item> => {
    let taken: Result.Result<Item | undefined, unknown> | undefined
    const take = (): typeof taken => {
      const result = Result.try(source.next)
      if (Result.isSuccess(result) || !(result.failure instanceof Cost)) {
        waiting.delete(serve)
        return result
      }
      if (!waiting.has(serve)) waiting.set(serve, servedMillis + result.failure.lastMillis)
      if (!isServing) runFork(serveAll)
      return undefined
    }
    const serve = (): void => {
      taken = take()
      if (taken !== undefined) onReady()
    }
    return {
      next: () => {
        // The state may have changed since the slot, so the subscriber must ask once more.
        if (taken !== undefined) onReady()
        const result = taken ?? take()
        taken = undefined
        return result && Result.getOrThrow(result)
      },
      close: () => {
        waiting.delete(serve)
        source.close()
      }
    }
  }

  return { nowMillis, recordRun, pace, isInSlot: () => isInSlot }
}
