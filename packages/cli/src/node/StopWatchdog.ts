/**
 * Ends the process of a stopping node whose disk hangs. `Node.ts` runs the node under {@link guard}.
 *
 * A file operation in the thread pool of Node.js can't be cancelled, and `process.exit` waits for the pool's
 * threads. So if an operation never returns, only a signal can end the process. Killing it loses no
 * acknowledged write, because a write is acknowledged only after its fsync.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"

/** How long file operations may be pending without a break before a stopping node is killed. */
const graceMillis = 3_000

const pollInterval = "20 millis"

/**
 * Node.js lists each pending call of the callback API of `node:fs` as an `FSReqCallback`. Calls of
 * `node:fs/promises` have a different name there, and are not noticed.
 */
const hasPendingFileOperation = Effect.sync(() => process.getActiveResourcesInfo().includes("FSReqCallback"))

const untilFilesAreIdle = Effect.repeat(hasPendingFileOperation, {
  while: (isPending) => isPending,
  schedule: Schedule.spaced(pollInterval)
})

const killProcess = Effect.andThen(
  Effect.logError(
    `A file operation has not returned for ${graceMillis} ms, so the node is exiting without closing its files. Check the disk`
  ),
  Effect.sync(() => {
    process.kill(process.pid, "SIGKILL")
    // Process 1 of a container survives a SIGKILL that it sends to itself, so it has to abort instead.
    process.abort()
  })
)

/** Waits for a moment at which no file operation is pending, and kills the process if none comes in time. */
const awaitIdleOrKill = Effect.interruptible(
  Effect.timeoutOrElse(untilFilesAreIdle, { duration: graceMillis, orElse: () => killProcess })
)

/**
 * Runs a node, which must run `onStopping` before it begins to close its files. That starts the watchdog, and
 * from then on a hung file operation kills the process. The returned effect ends only when the node has
 * stopped and the watchdog has found no file operation pending.
 */
export const guard = <A, E, R>(
  runNode: (onStopping: Effect.Effect<void>) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    /** Set by `onStopping`. It stays `undefined` if the node never runs that, as after a failed start. */
    let watchdog: Fiber.Fiber<unknown> | undefined
    /** Whether `runNode` has ended, including its finalizers. */
    let hasNodeStopped = false

    const watchFiles = Effect.gen(function* () {
      while (!hasNodeStopped) yield* Effect.andThen(awaitIdleOrKill, Effect.sleep(pollInterval))
      // Check once more after the node has stopped. If it has interrupted a fiber that was waiting for an
      // fsync, the fsync still continues in the thread pool, and could keep the process from exiting.
      yield* awaitIdleOrKill
    })
    // The fiber is detached, because it must outlive the stopping node that starts it.
    const onStopping = Effect.map(Effect.forkDetach(watchFiles), (fiber) => {
      watchdog = fiber
    })
    const awaitWatchdog = Effect.suspend(() => {
      hasNodeStopped = true
      return watchdog === undefined ? Effect.void : Fiber.await(watchdog)
    })
    return Effect.ensuring(runNode(onStopping), awaitWatchdog)
  })
