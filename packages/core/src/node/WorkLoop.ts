/**
 * A fiber's work, run as plain function calls where possible.
 *
 * Waking a fiber and suspending it again costs more than most work that the actor, the log writer and the applier do.
 * So the work runs as a plain call while the fiber stays suspended. The fiber is only woken when the work returns an
 * effect or throws: it runs that effect, and then continues until there is no more work. After the fiber is
 * interrupted, no more work is done.
 */
import * as Effect from "effect/Effect"

/**
 * Does the available work. Returns an effect for the fiber to run, or `undefined` when there is no more work, including what
 * was added while it ran.
 */
export type Work<E> = () => Effect.Effect<void, E> | undefined

export interface WorkLoop<E> {
  /** Runs the work soon, in a task of the scheduler. Several calls before that count as one. */
  readonly schedule: () => void
  /**
   * Runs the work now. If it returns an effect, the fiber starts that at once, and this call returns when the effect
   * first waits. Does nothing while the work or the fiber is already running.
   */
  readonly runNow: () => void
  /** Runs in the fiber: works, and suspends while there is nothing to do. */
  readonly run: Effect.Effect<never, E>
}

export const make = <E>(work: Work<E>): Effect.Effect<WorkLoop<E>> =>
  Effect.withFiberSucceed((fiber) => {
    const dispatcher = fiber.currentDispatcher
    let wake: ((effect: Effect.Effect<void, E>) => void) | undefined
    let isScheduled = false
    let isWorking = false
    /** Whether another fiber has added work between the last call of `work` and `sleep`. Then `sleep` returns at once. */
    let hasMissedCall = false

    const sleep: Effect.Effect<void, E> = Effect.callback((resume) => {
      if (hasMissedCall) return resume(Effect.void)
      wake = resume
      return Effect.sync(() => {
        wake = undefined
      })
    })

    const workNow = (): void => {
      if (wake === undefined) hasMissedCall = true
      if (wake === undefined || isWorking) return
      let next: Effect.Effect<void, E> | undefined
      isWorking = true
      try {
        next = work()
      } catch (defect) {
        next = Effect.die(defect)
      }
      isWorking = false
      if (next === undefined) return
      const resume = wake
      wake = undefined
      resume?.(next)
    }

    const runScheduled = (): void => {
      isScheduled = false
      workNow()
    }

    return {
      schedule: () => {
        if (wake === undefined) hasMissedCall = true
        if (isScheduled || isWorking || wake === undefined) return
        isScheduled = true
        dispatcher.scheduleTask(runScheduled, 0)
      },
      runNow: workNow,
      run: Effect.forever(
        Effect.suspend(() => {
          const next = work()
          hasMissedCall = false
          return next ?? sleep
        }),
        { disableYield: true }
      )
    }
  })
