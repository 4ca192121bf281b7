/**
 * Turns `getRunners` of Effect's `RunnerStorage` into a long poll, which waits for the list of runners to
 * change before it reads the list. `RaftClusterStorage` wraps its storage in this layer.
 *
 * Each process of Effect's cluster calls `getRunners` in a loop, and pauses for `refreshAssignmentsInterval`
 * between the calls. With a plain read, a long pause would delay the takeover when a runner has left, and a
 * short one would keep an idle cluster busy. With a long poll, the pause can be short at no such cost.
 *
 * If the list can't be watched, it is still read every `maxWaitMillis`.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import { RunnerStorage } from "effect/cluster/RunnerStorage"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { ClusterMachine } from "../../ClusterMachine.ts"

/**
 * How long after the previous read the list is read again even without a change. Effect times out the whole
 * call after 5 seconds. That leaves 3 seconds for the read itself, which may have to wait for an election.
 */
const maxWaitMillis = 2000

export const layer: Layer.Layer<RunnerStorage, never, RunnerStorage | ClusterMachine> = Layer.effect(
  RunnerStorage,
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const storage = yield* RunnerStorage
    /**
     * Open if the list may have changed since the last successful read began, or if there was no such read.
     */
    const changed = yield* Latch.make(true)
    /** When the last successful read ended, by the monotonic clock. */
    let lastReadMillis = -Infinity

    yield* cluster.Runners.changes().pipe(
      Stream.runForEach(() => changed.open),
      Effect.tapError((error) => Effect.logDebug("Cannot watch the runners; falling back to polling", error)),
      Effect.retry(Schedule.spaced("1 second")),
      Effect.forkScoped
    )

    const getRunners = Effect.gen(function* () {
      const nowMillis = yield* Monotonic.currentMillis
      const waitMillis = lastReadMillis + maxWaitMillis - nowMillis
      if (waitMillis > 0) yield* Effect.timeoutOption(changed.await, waitMillis)
      // The latch is closed before the read, so that a change during the read wakes the next call. If the
      // read fails, the caller has not seen the change, so the latch is opened again.
      yield* changed.close
      const runners = yield* Effect.onError(storage.getRunners, () => changed.open)
      lastReadMillis = yield* Monotonic.currentMillis
      return runners
    })
    return RunnerStorage.of({ ...storage, getRunners })
  })
)
