/**
 * Turns calls of the `fs` module of Node.js into Effects, for `NodeLogFileSystem` and `NodeLogFile`. A failed
 * call becomes a `StorageError` with the reason `IoFailed`.
 *
 * Only one kind of failure is retried. In a _shortage_, a file cannot be opened because the process or the
 * host is out of file descriptors or memory for a moment, for example because many clients have connected.
 * Nothing has happened to the file, so it is safe to try again.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { errnoOf } from "@effect-raft/core/unstable"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { errnoMessage, ioFailed } from "./FileErrors.ts"

/** Runs a synchronous call on the event loop. `operation` and `location` are for the error message. */
export const attempt = <A>(operation: string, location: string, call: () => A) =>
  Effect.try({ try: call, catch: ioFailed(operation, location) })

/** Like {@link attempt}, for a call that needs a new file descriptor. It is retried during a shortage. */
export const attemptToOpen = <A>(operation: string, location: string, call: () => A) => {
  const open = Effect.try({ try: call, catch: toOpenFailed })
  return Effect.mapError(retryOnShortage(location, open), ({ cause }) => ioFailed(operation, location)(cause))
}

/** Like {@link attemptToOpen}, for a call that returns a promise. */
export const attemptToOpenAsync = <A>(operation: string, location: string, call: () => Promise<A>) => {
  const open = Effect.tryPromise({ try: call, catch: toOpenFailed })
  return Effect.mapError(retryOnShortage(location, open), ({ cause }) => ioFailed(operation, location)(cause))
}

/**
 * Runs a call with a callback, which Node.js executes in its thread pool. If the fiber is interrupted, the
 * call continues there, which does no harm for an fsync or a read.
 */
export const inPool = <A>(
  operation: string,
  location: string,
  start: (done: (cause: Error | null | undefined, value: A) => void) => void
): Effect.Effect<A, StorageError> =>
  Effect.callback((resume) =>
    start((cause, value) => {
      // On success, Node.js and Bun pass `null`, but some calls of Deno pass `undefined`.
      resume(cause == null ? Effect.succeed(value) : Effect.fail(ioFailed(operation, location)(cause)))
    })
  )

const shortageCodes: ReadonlyArray<string | undefined> = ["EMFILE", "ENFILE", "ENOMEM"]

/**
 * `StoreDirectory.sync` both opens and fsyncs, and the fsync can fail with ENOMEM too. It must not be
 * retried, because after a failed fsync the kernel may treat pages as written that are not on the disk.
 */
const isShortage = (cause: unknown): boolean =>
  shortageCodes.includes(errnoOf(cause)) && (cause as NodeJS.ErrnoException).syscall !== "fsync"

// Together, these make the retries last for a minute.
export const backoffMillis = 100
export const maxRetries = 600

/** Carries the system's error through the retries, which need its code. Afterwards it becomes `IoFailed`. */
class OpenFailed extends Data.TaggedError("OpenFailed")<{ readonly cause: unknown }> {}

const toOpenFailed = (cause: unknown) => new OpenFailed({ cause })

/**
 * Runs `open`, and retries it during a shortage, with one warning at the beginning. The pauses can be
 * interrupted even in an uninterruptible region, such as the acquisition of a resource.
 */
const retryOnShortage = <A>(
  path: string,
  open: Effect.Effect<A, OpenFailed>
): Effect.Effect<A, OpenFailed> => {
  const tryOpen = (retries: number): Effect.Effect<A, OpenFailed> =>
    Effect.catchIf(
      open,
      ({ cause }) => isShortage(cause) && retries < maxRetries,
      ({ cause }) => {
        const warnOnce = retries === 0 ? warnOfShortage(path, cause) : Effect.void
        const pause = Effect.interruptible(Effect.sleep(backoffMillis))
        return Effect.andThen(warnOnce, Effect.andThen(pause, tryOpen(retries + 1)))
      }
    )
  return tryOpen(0)
}

const warnOfShortage = (path: string, cause: unknown) =>
  Effect.logWarning(`${path} cannot be opened right now. Retrying: ${errnoMessage(cause)}`)
