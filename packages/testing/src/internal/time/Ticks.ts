/**
 * Lets `TestClockMover` see whether fibers are still working, and whether they will ever stop.
 *
 * The counting scheduler counts the tasks of the fibers that use it, and reports each _tick_ of the event
 * loop in which they have run. The stall check counts ticks, and ends a wait with the defect `Endless` if the
 * clock stands still for too many of them.
 */
import * as Effect from "effect/Effect"
import type * as Scheduler from "effect/Scheduler"
import { Endless, type Wait } from "./Time.ts"

export interface CountingScheduler {
  readonly scheduler: Scheduler.Scheduler
  /** Some fiber is ready as long as `scheduled` exceeds `done`. */
  readonly tasks: { readonly scheduled: number; readonly done: number }
}

/** Makes a scheduler that leaves the scheduling to `outerScheduler`, and counts tasks and ticks. */
export const makeCountingScheduler = (
  outerScheduler: Scheduler.Scheduler,
  { afterTick, beforeTask }: { readonly beforeTask: () => void; readonly afterTick: () => void }
): CountingScheduler => {
  const tasks = { scheduled: 0, done: 0 }
  /** The tasks that were scheduled by the end of the previous tick. This tick is over when they have run. */
  let endOfTick = 0
  const scheduler: Scheduler.Scheduler = {
    executionMode: outerScheduler.executionMode,
    shouldYield: (fiber) => outerScheduler.shouldYield(fiber),
    makeDispatcher: () => {
      const dispatcher = outerScheduler.makeDispatcher()
      return {
        scheduleTask: (task, priority) => {
          tasks.scheduled += 1
          dispatcher.scheduleTask(() => {
            tasks.done += 1
            beforeTask()
            task()
            if (tasks.done < endOfTick) return
            endOfTick = tasks.scheduled
            afterTick()
          }, priority)
        },
        flush: () => dispatcher.flush()
      }
    }
  }
  return { scheduler, tasks }
}

/**
 * A wait dies with `Endless` if the clock stands still for about this many ticks of the event loop. That
 * takes a second or two of real time.
 */
const maxTicks = 40_000

/** The check for `Endless` does not run at every tick, because reading the time copies the list of timers. */
const ticksPerStallCheck = 1_000

/**
 * Returns a function to call at each tick. It fails those of `waits` for which the clock has stood still for
 * too long.
 */
export const makeStallCheck = (waits: ReadonlySet<Wait>, nowMillis: () => number): (() => void) => {
  let ticks = 0
  /**
   * For each wait, the time that the clock showed at the last check, and the tick of the first check that saw
   * it.
   */
  const stalls = new WeakMap<Wait, { readonly atMillis: number; readonly sinceTick: number }>()

  return () => {
    ticks += 1
    if (ticks % ticksPerStallCheck !== 0) return
    const atMillis = nowMillis()
    for (const wait of Array.from(waits)) {
      const stall = stalls.get(wait)
      if (stall?.atMillis !== atMillis) stalls.set(wait, { atMillis, sinceTick: ticks })
      else if (ticks - stall.sinceTick >= maxTicks) wait.resume(Effect.die(new Endless(maxTicks, atMillis)))
    }
  }
}
