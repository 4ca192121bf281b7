/**
 * Retries the archiver's tasks, and remembers which of them fail. Anybody may read a status, so only the log
 * has the store's error.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

const firstBackoffMillis = 250
/** A failure that lasts is logged again after so many attempts. */
const attemptsPerWarning = 100

/** One of these objects is not from this cluster's log. */
export class ForkFound extends Schema.TaggedError<ForkFound>()("ForkFound", {
  keys: Schema.Array(Schema.String)
}) {
  override get message() {
    return (
      `The archive has a fork: ${this.keys.join(" or ")} is not from this cluster's log, so data directories were copied or rolled back.\n` +
      "1. If a copy of the cluster is running, stop it.\n" +
      "2. Restart the nodes of the real cluster, one at a time, with a new archive URL.\n" +
      "3. Keep the old archive for as long as you may need to restore from it"
    )
  }
}

/** Some leader has found a fork of this history, although this one sees none. */
export class ForkMarked extends Schema.TaggedError<ForkMarked>()("ForkMarked", { key: Schema.String }) {
  override get message() {
    return (
      `${this.key} says that a cluster with copied or rolled-back disks has used this archive. Stop that cluster. ` +
      "If `effect-raft archive list` then shows branches, give the real cluster a new archive URL; otherwise delete the marker"
    )
  }
}

export type Problems = ReturnType<typeof make>

export const make = () => {
  /** The tasks that fail, each with its error if a fork is the reason. */
  const failing = new Map<string, ForkFound | ForkMarked | undefined>()

  /**
   * Runs `attempt` until it succeeds. `task` completes the phrase "it cannot …". A defect must not end the
   * archiving either.
   */
  const retry = Effect.fnUntraced(
    function* <A, E>(task: string, attempt: Effect.Effect<A, E>, maxBackoffMillis: number) {
      for (let failures = 0; ; failures++) {
        const exit = yield* Effect.exit(attempt)
        if (exit._tag === "Success") {
          if (failures > 0) yield* Effect.logInfo(`The archiver can ${task} again`)
          return exit.value
        }
        const error = Cause.squash(exit.cause)
        const fork = error instanceof ForkFound || error instanceof ForkMarked ? error : undefined
        const isNew = failing.get(task)?._tag !== fork?._tag
        failing.set(task, fork)
        if (isNew || failures % attemptsPerWarning === 0) {
          const cause = Cause.hasDies(exit.cause)
            ? Cause.pretty(exit.cause)
            : Cause.prettyErrors(exit.cause)[0]?.message
          yield* Effect.logWarning(`The archiver cannot ${task}, and will keep retrying: ${cause}`)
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
    describe: (): string | null => {
      const forks = [...failing.values()]
      if (forks.some((fork) => fork instanceof ForkFound))
        return "it has found a fork: a cluster with copied or rolled-back disks uses the same archive; its log says what to do"
      // A marker can stay for days, and must not hide that uploads fail.
      for (const [task, fork] of failing)
        if (fork === undefined) return `it cannot ${task}; its log has the cause`
      return forks[0] === undefined ? null : `its retention is paused, because ${forks[0].message}`
    }
  }
}
