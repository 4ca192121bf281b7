/** The programs that use the pool from other processes: a worker, and a reader of the feed. */
import { Effect, Schedule } from "effect"
import { retryThroughOutages, waitUntil } from "./Calls.ts"
import { type Event, Pool, type Task } from "./Pool.ts"

/** Does one task after the other, for ever. No two running workers may have the same name. */
export const work = Effect.fn(
  function* (worker: string, handle: (task: Task) => Effect.Effect<void>) {
    const pool = yield* Pool
    // `exactlyOnce: false` uses no session, so a heartbeat doesn't wait behind this process's other commands.
    const heartbeat = retryThroughOutages(pool.Heartbeat({ worker }, { exactlyOnce: false }))
    const waitForWork = waitUntil(pool.HasWork.changes(), (hasWork) => hasWork)
    const doNextTask = Effect.gen(function* () {
      const task = yield* retryThroughOutages(pool.Take({ worker }))
      if (task === null) return yield* retryThroughOutages(waitForWork)
      yield* handle(task)
      return yield* retryThroughOutages(pool.Acknowledge({ worker, id: task.id }))
    })

    yield* retryThroughOutages(pool.Register({ worker }))
    // Both loops run until one of them fails, which interrupts the other.
    yield* Effect.raceFirst(
      Effect.repeat(heartbeat, Schedule.spaced("3 seconds")),
      Effect.forever(doNextTask)
    )
  },
  // After `MarkedDown`, another worker may have this worker's task. Start over, and register again.
  Effect.retry({ while: (error) => error._tag === "MarkedDown" })
)

/** Waits for the events that follow `after`, or for the oldest ones if that is null. */
export const nextEvents = (after: Event | null) =>
  Pool.use((pool) =>
    retryThroughOutages(waitUntil(pool.Events.changes({ after }), (events) => events.length > 0))
  )
