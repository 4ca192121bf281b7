/** The programs that use the pool from other processes: a worker, and a reader of the feed. */
import { Effect, Schedule } from "effect"
import { persist, waitUntil } from "./Calls.ts"
import { type Event, Pool, type Task } from "./Pool.ts"

/** Does one task after the other, for ever. No two running workers may have the same name. */
export const work = Effect.fn(
  function* (worker: string, handle: (task: Task) => Effect.Effect<void>) {
    const pool = yield* Pool
    // Without a session, so that it does not wait behind the other commands of this process.
    const heartbeat = persist(pool.Heartbeat({ worker }, { exactlyOnce: false }))
    const doNext = Effect.gen(function* () {
      const task = yield* persist(pool.Take({ worker }))
      if (task === null) return yield* persist(waitUntil(pool.HasWork.changes(), (hasWork) => hasWork))
      yield* handle(task)
      return yield* persist(pool.Acknowledge({ worker, id: task.id }))
    })
    yield* persist(pool.Register({ worker }))
    yield* Effect.raceFirst(Effect.repeat(heartbeat, Schedule.spaced("3 seconds")), Effect.forever(doNext))
  },
  // That error has interrupted the task, which another worker may have by now. The worker registers again.
  Effect.retry({ while: (error) => error._tag === "MarkedDown" })
)

/** Waits for the events that follow `after`, or for the oldest ones if that is null. */
export const nextEvents = (after: Event | null) =>
  Pool.use((pool) => persist(waitUntil(pool.Events.changes({ after }), (events) => events.length > 0)))
