/**
 * A timeout for a request that waits in another process's queue. `PeerDialer` uses it for connecting and for
 * the handshake.
 *
 * Each Raft group dials its own connections, so a process with many groups dials a peer many times at once,
 * and a busy peer answers those dials roughly in order. With a plain timeout, the last ones would give up
 * although the peer is making progress. They would still cost the peer its work, and their retries would
 * start at the back of its queue.
 *
 * So a wait's timeout restarts whenever an earlier wait in the same queue is answered. Answers to later waits
 * don't restart it, because a request that was lost could then wait forever. If the peer is silent, all waits
 * fail after the plain timeout.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"

export type QueueTimeout = ReturnType<typeof make>

interface Wait {
  readonly queue: string
  /** Released each time an earlier wait in the same queue is answered. It is never left open. */
  readonly progress: Latch.Latch
}

/**
 * Returns a function that runs `answer` with a timeout of `millis`, and fails with the result of `onTimeout`
 * when that expires. Calls with the same name as their `queue` are taken to wait in the same queue.
 */
export const make = (millis: number) => {
  /** The unfinished waits of all queues, oldest first. */
  const waits: Array<Wait> = []

  const addWait = (queue: string): Wait => {
    const wait = { queue, progress: Latch.makeUnsafe() }
    waits.push(wait)
    return wait
  }

  const removeWait = (wait: Wait): void => {
    waits.splice(waits.indexOf(wait), 1)
  }

  const restartLaterWaits = (wait: Wait) =>
    Effect.suspend(() => {
      const later = waits.slice(waits.indexOf(wait) + 1).filter((other) => other.queue === wait.queue)
      return Effect.forEach(later, ({ progress }) => progress.release, { discard: true })
    })

  return <A, E, R, E2>(queue: string, answer: Effect.Effect<A, E, R>, onTimeout: () => E2) =>
    Effect.acquireUseRelease(
      Effect.sync(() => addWait(queue)),
      (wait) => {
        const failWithoutProgress = Effect.timeoutOption(wait.progress.await, millis).pipe(
          Effect.repeat({ while: Option.isSome }),
          Effect.andThen(Effect.failSync(onTimeout))
        )
        // A failure of `answer`, such as a refusal, is progress too. This wait's own timeout is not.
        const onAnswered = restartLaterWaits(wait)
        return answer.pipe(
          Effect.tap(onAnswered),
          Effect.tapError(() => onAnswered),
          Effect.raceFirst(failWithoutProgress)
        )
      },
      (wait) => Effect.sync(() => removeWait(wait))
    )
}
