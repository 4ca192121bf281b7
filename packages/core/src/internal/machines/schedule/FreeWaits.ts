/**
 * Lets jobs wait after a `RetryAfter` without using up an attempt. `JobRun.ts` begins such a _free wait_, and
 * `JobRunner.ts` starts no job that is in one. There is one instance for each job name and term.
 *
 * Each attempt has `freeMillis` for such waits, counted from the start of its first wait. A wait that would
 * end later is refused here, and counts as a failed attempt. So a service that never stops asking still fails
 * the job in the end.
 *
 * A free wait is not in the log, and the job stays due in the table. A new leader therefore runs it at once.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import type { DueQueue } from "./DueQueue.ts"
import type { ScheduleTable } from "./ScheduleTable.ts"

/** A waiting job stays due, and the alert `ScheduleOverdue` tolerates that for this long. */
const freeMillis = 10 * 60_000

/** The most jobs that are remembered, because each has a fiber. The waits of further jobs are refused. */
const maxJobs = 100_000

/** The free time of a job's current attempt. */
interface Allowance {
  /** By the node's monotonic clock. */
  readonly endMillis: number
  /** The fiber that ends the current wait; `undefined` between waits. */
  timer: Fiber.Fiber<void> | undefined
}

export interface FreeWaits {
  /** Begins a wait, after which the queue offers the job again. Returns `false` if the wait is refused. */
  readonly tryBegin: (id: string, waitMillis: number) => boolean
  readonly isWaiting: (id: string) => boolean
  /** Call this when an attempt has failed, so that the job's next attempt gets its own free time. */
  readonly forget: (id: string) => void
}

/** The waits end when the Scope closes. `nowMillis` reads the node's monotonic clock. */
export const make = Effect.fnUntraced(function* (
  table: ScheduleTable,
  dueQueue: DueQueue,
  nowMillis: () => number
) {
  const runFork = yield* FiberSet.makeRuntime<never, void, never>()
  /** By the id of the job. */
  const allowances = new Map<string, Allowance>()

  const tryBegin = (id: string, waitMillis: number): boolean => {
    const beginMillis = nowMillis()
    const allowance = allowances.get(id) ?? { endMillis: beginMillis + freeMillis, timer: undefined }
    const hasTime = beginMillis + waitMillis <= allowance.endMillis
    const hasRoom = allowances.has(id) || allowances.size < maxJobs
    if (!hasTime || !hasRoom) return false
    allowances.set(id, allowance)
    allowance.timer = runFork(
      Effect.delay(
        Effect.sync(() => endWait(id, allowance)),
        waitMillis
      )
    )
    return true
  }

  const endWait = (id: string, allowance: Allowance): void => {
    allowance.timer = undefined
    const item = table.get(id)
    // The job may have been cancelled just before its wait began.
    if (item === undefined) forget(id)
    else dueQueue.retry(item, 0)
  }

  const isWaiting = (id: string): boolean => allowances.get(id)?.timer !== undefined

  const forget = (id: string): void => {
    allowances.get(id)?.timer?.interruptUnsafe()
    allowances.delete(id)
  }

  const stopListening = table.onRemove(({ id }) => forget(id))
  yield* Effect.addFinalizer(() => Effect.sync(stopListening))
  return { tryBegin, isWaiting, forget } satisfies FreeWaits
})
