import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { StorageError } from "../../raft/ports/RaftStorage.ts"
import type { RecordedDigests } from "../model/StateDigest.ts"
import type { Replicas } from "../replica/Replicas.ts"
import * as ConsistencyCheck from "./ConsistencyCheck.ts"
import type { CheckedNode } from "./StartCheck.ts"

/** How long a stopping node may take to record its digests. Supervisors commonly wait 30 seconds. */
const stopTimeout = "10 seconds"

/**
 * Records digests for the `StartCheck` of the next run: those that are passed to the returned function, and
 * the last state when `scope` closes. By then the node's fibers must have ended, and its store must still be
 * open.
 */
export const start = Effect.fnUntraced(function* (
  node: CheckedNode,
  replicas: Replicas,
  scope: Scope.Scope,
  /** Commits a database. */
  commit: Effect.Effect<void, StorageError>
) {
  const { platform, recovered } = node
  const records = yield* Queue.sliding<RecordedDigests | undefined, Cause.Done>(1)
  let recordedIndex = recovered.digests?.index ?? 0

  const warn = ({ message }: { readonly message: string }) =>
    Effect.logWarning(`The next start cannot check the last entries against this run: ${message}`)

  const save = (digests: RecordedDigests | undefined) => {
    const accepted = recovered.history === "Accept" && { hasAcceptedHistory: true }
    return node
      .updateIdentity(({ digests: _, ...identity }) => ({
        ...identity,
        ...(digests && { digests }),
        ...accepted
      }))
      .pipe(Effect.catch(warn))
  }
  const record = (digests: RecordedDigests | undefined): void => {
    recordedIndex = digests?.index ?? 0
    Queue.offerUnsafe(records, digests && { ...digests, ...platform })
  }
  const recorder = yield* Effect.forkIn(Stream.runForEach(Stream.fromQueue(records), save), scope)

  // A signal interrupts the fiber that runs this finalizer, so it must stay uninterruptible. The timeout has
  // its own fiber.
  const recordLast = Effect.gen(function* () {
    const { index, term } = replicas.clock
    // The next start replays only the durable log. And during a replay, a database is ahead of the
    // others.
    const isReplayable =
      index <= node.state().durability.durableIndex &&
      replicas.all.every(({ openedIndex }) => openedIndex <= index)
    // The record of a state that no majority shares would make the next start refuse the correct binary.
    if (node.checked.isOpen() && !node.health.isDiverged() && isReplayable) {
      yield* Effect.catch(commit, warn)
      if (index > Math.max(recordedIndex, node.state().snapshot?.lastIndex ?? 0)) {
        const state = yield* Effect.try(() => replicas.digest())
        // No heartbeat waits any more, so no step counts as slow: the pauses would use up the timeout.
        record({ index, term, digests: yield* ConsistencyCheck.compute(state, () => 0) })
      }
    }
    yield* Queue.end(records)
    yield* Fiber.join(recorder)
  }).pipe(Effect.timeout(stopTimeout), Effect.catch(warn))

  yield* Scope.addFinalizerExit(scope, (exit) =>
    node.supervisor.stopped()?._tag === "ShuttingDown" && !Exit.hasDies(exit) ? recordLast : Effect.void
  )
  return record
})
