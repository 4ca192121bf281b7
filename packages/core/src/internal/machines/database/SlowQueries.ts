/**
 * The node's part in finishing a _slow query_: one that the database has abandoned because it would block the
 * event loop (see `model/SlowQuery`). The database runs such a query again, for SQLite with the help of a
 * child process. This file gives it the `QueryHost` that it needs for that.
 *
 * Those later runs see only what has been committed to the database's files, and the node commits only from
 * time to time. So most of the work here is to commit early, so that they see at least the state that the
 * first run saw.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { AppliedState } from "../model/AppliedState.ts"
import type { FinishSlowQuery, ReadApplied } from "../host/Machines.ts"
import { toQueryFailure } from "../sessions/Channel.ts"
import type { DatabaseSnapshots } from "./DatabaseSnapshots.ts"
import type { MachineHost } from "../host/MachineHost.ts"

/** How long a query waits for a commit that it does not need for a correct answer. */
const optionalCommitMillis = 500

export const make = (
  node: MachineHost,
  { commitAgain, disk, replica }: DatabaseSnapshots,
  readApplied: ReadApplied
): FinishSlowQuery => {
  const { config, supervisor } = node
  /**
   * The fiber of the latest commit that a query has started. Until it ends, all queries wait for that one.
   */
  let committing: Fiber.Fiber<void> | undefined

  /**
   * Starts a commit unless one is under way, and waits for it for at most `timeoutMillis`. Check `disk.index`
   * for the result. The commit has a fiber of its own, because the timeout or a caller's interruption must
   * not end it halfway.
   */
  const commitWithin = (timeoutMillis: number): Effect.Effect<void> =>
    Effect.suspend(() => {
      // Until its start check has passed, a node's state may be wrong, so it is not saved.
      if (!node.checked.isOpen()) return Effect.void
      // `pollUnsafe` returns an Exit if the fiber has ended. The error of a commit can be ignored here,
      // because `DatabaseSnapshots.run` stops the node then.
      if (committing === undefined || committing.pollUnsafe() !== undefined)
        committing = supervisor.runFork(Effect.ignore(commitAgain))
      return Effect.asVoid(Effect.timeoutOption(Fiber.await(committing), timeoutMillis))
    })

  return (slow, ask) => {
    // This function is called in the same step as the first run, so this is the index that it saw.
    const firstRunIndex = node.applier.appliedIndex()

    /** Commits what has been applied, and returns whether the files have at least reached `firstRunIndex`. */
    const commit = Effect.gen(function* () {
      // The query may have waited for seconds since its first run. The state of that run would still give a
      // linearizable answer. But we try to commit the current state, so that the query's `allow` rule notices
      // if the caller has been banned meanwhile.
      const currentIndex = node.applier.appliedIndex()
      // There are two attempts, because the first may only join a commit that began before `currentIndex`.
      for (let attempts = 0; attempts < 2 && disk.index < currentIndex; attempts++) {
        const isRequired = disk.index < firstRunIndex
        yield* commitWithin(isRequired ? config.requestTimeoutMillis / 2 : optionalCommitMillis)
      }
      return disk.index >= firstRunIndex
    })

    const finished = slow.finish({
      ask: (state) => {
        try {
          return Exit.succeed(ask(new AppliedState(state)))
        } catch (cause) {
          return Exit.fail(toQueryFailure(cause))
        }
      },
      inTimeSlice: (work) => readApplied(work, replica.checkRemoved),
      commit,
      commitAgain: commitWithin(optionalCommitMillis),
      countRefusals: node.calls.countRefusals
    })
    // The query fails if the node stops first.
    return Effect.raceFirst(finished, supervisor.ended)
  }
}
