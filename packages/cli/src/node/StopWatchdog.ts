/**
 * Lets a node exit although its disk hangs.
 *
 * A file operation in the thread pool cannot be cancelled, and `process.exit` waits for the pool's threads.
 * So only a signal can end such a process. Nothing is lost: a write is acknowledged after its fsync.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"

/** How long a stopping node waits for its file operations. */
const graceMillis = 3_000

const untilFilesAreIdle = Effect.repeat(
  Effect.sync(() => process.getActiveResourcesInfo().includes("FSReqCallback")),
  { while: (isBusy) => isBusy, schedule: Schedule.spaced("20 millis") }
)

const killProcess = Effect.andThen(
  Effect.logError(
    `A file operation has not returned for ${graceMillis} ms, so the node is exiting without closing its files. Check the disk`
  ),
  Effect.sync(() => {
    process.kill(process.pid, "SIGKILL")
    // Process 1 of a container cannot send itself a signal.
    process.abort()
  })
)

const idleOrKill = Effect.interruptible(
  Effect.timeoutOrElse(untilFilesAreIdle, { duration: graceMillis, orElse: () => killProcess })
)

/**
 * Runs a node, which calls `onStopping` before it closes its files. From then on, a hung file operation kills
 * the process.
 */
export const guard = <A, E, R>(
  run: (onStopping: Effect.Effect<void>) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    let watchdog: Fiber.Fiber<unknown> | undefined
    let isClosed = false
    // The last check begins after the files were closed, because an interrupted fsync continues in the pool.
    const watch = Effect.gen(function* () {
      while (!isClosed) yield* Effect.andThen(idleOrKill, Effect.sleep("20 millis"))
      yield* idleOrKill
    })
    const onStopping = Effect.map(Effect.forkDetach(watch), (fiber) => void (watchdog = fiber))
    const afterClosing = Effect.suspend(() => {
      isClosed = true
      return watchdog === undefined ? Effect.void : Fiber.await(watchdog)
    })
    return Effect.ensuring(run(onStopping), afterClosing)
  })
