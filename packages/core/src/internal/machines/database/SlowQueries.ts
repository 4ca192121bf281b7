/** The node's part in a query that its database has taken off the event loop (see `model/SlowQuery`). */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import { AppliedState } from "../model/AppliedState.ts"
import type { FinishSlowQuery, ReadApplied } from "../host/Machines.ts"
import { toQueryFailure } from "../sessions/Channel.ts"
import type { DatabaseSnapshots } from "./DatabaseSnapshots.ts"
import type { MachineHost } from "../host/MachineHost.ts"

/** How long a query waits for a commit that it can do without. */
const optionalCommitMillis = 500

export const make = (
  node: MachineHost,
  { commitAgain, disk, replica }: DatabaseSnapshots,
  readApplied: ReadApplied
): FinishSlowQuery => {
  const { config, supervisor } = node
  let committing: Fiber.Fiber<void> | undefined

  /** The commit has a fiber of its own, because a caller's interruption must not end it halfway. */
  const commitWithin = (timeoutMillis: number): Effect.Effect<void> =>
    Effect.suspend(() => {
      // Before its start check a node saves no state.
      if (!node.checked.isOpen()) return Effect.void
      // The committer stops the node if a commit fails.
      if (committing === undefined || committing.pollUnsafe() !== undefined)
        committing = supervisor.runFork(Effect.ignore(commitAgain))
      return Effect.asVoid(Effect.timeoutOption(Fiber.await(committing), timeoutMillis))
    })

  return (slow, ask) => {
    const seenIndex = node.applier.appliedIndex()
    const commit = Effect.gen(function* () {
      // The query may have waited for seconds. Its first state would be linearizable, but `allow` should see
      // a ban since then.
      const currentIndex = node.applier.appliedIndex()
      // The first wait may be for a commit that has begun too early.
      for (let attempts = 0; attempts < 2 && disk.index < currentIndex; attempts++)
        yield* commitWithin(disk.index < seenIndex ? config.requestTimeoutMillis / 2 : optionalCommitMillis)
      return disk.index >= seenIndex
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
    return Effect.raceFirst(finished, supervisor.ended)
  }
}
