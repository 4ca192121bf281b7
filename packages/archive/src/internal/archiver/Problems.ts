/**
 * Retries the archiver's tasks, and remembers which of them fail. Anybody may read a status, so only the log has the store's error.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"

const firstBackoffMillis = 250
/** A failure that lasts is logged again after so many attempts. */
const attemptsPerWarning = 100

export type Problems = ReturnType<typeof make>

export const make = () => {
  const failing = new Set<string>()

  /** Runs `attempt` until it succeeds. `task` completes the phrase "it cannot …". A defect must not end the archiving either. */
  const retry = Effect.fnUntraced(
    function* <A, E>(task: string, attempt: Effect.Effect<A, E>, maxBackoffMillis: number) {
      for (let failures = 0; ; failures++) {
        const exit = yield* Effect.exit(attempt)
        if (exit._tag === "Success") {
          if (failures > 0) yield* Effect.logInfo(`The archiver can ${task} again`)
          return exit.value
        }
        failing.add(task)
        if (failures % attemptsPerWarning === 0) {
          const cause = Cause.hasDies(exit.cause)
            ? Cause.pretty(exit.cause)
            : Cause.prettyErrors(exit.cause)[0]?.message
          yield* Effect.logWarning(`The archiver cannot ${task}, and keeps trying: ${cause}`)
        }
        yield* Effect.sleep(Math.min(maxBackoffMillis, firstBackoffMillis * 2 ** failures))
      }
    },
    (effect, task) =>
      Effect.ensuring(
        effect,
        Effect.sync(() => failing.delete(task))
      )
  )

  return {
    retry,
    describe: (): string | null =>
      failing.size === 0 ? null : `it cannot ${[...failing].join(" or ")}; its log has the cause`
  }
}
