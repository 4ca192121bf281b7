/**
 * Makes `getRunners` a long poll. Effect's runner calls it in a loop with `refreshAssignmentsInterval`
 * between the calls. That interval can thus be short: the runner learns at once that another one has left,
 * and an idle cluster stays idle.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import { RunnerStorage } from "effect/cluster/RunnerStorage"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { ClusterMachine } from "../../ClusterMachine.ts"

/** Effect allows the call 5 seconds. The rest is for the read, which may meet an election. */
const maxWaitMillis = 2000

export const layer: Layer.Layer<RunnerStorage, never, RunnerStorage | ClusterMachine> = Layer.effect(
  RunnerStorage,
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const storage = yield* RunnerStorage
    const changed = yield* Latch.make(true)
    let readMillis = -Infinity

    yield* cluster.Runners.changes().pipe(
      Stream.runForEach(() => changed.open),
      Effect.tapError((error) => Effect.logDebug("Cannot watch the runners; falling back to polling", error)),
      Effect.retry(Schedule.spaced("1 second")),
      Effect.forkScoped
    )

    const getRunners = Effect.gen(function* () {
      const waitMillis = readMillis + maxWaitMillis - (yield* Monotonic.currentMillis)
      if (waitMillis > 0) yield* Effect.timeoutOption(changed.await, waitMillis)
      yield* changed.close
      const runners = yield* Effect.onError(storage.getRunners, () => changed.open)
      readMillis = yield* Monotonic.currentMillis
      return runners
    })
    return RunnerStorage.of({ ...storage, getRunners })
  })
)
