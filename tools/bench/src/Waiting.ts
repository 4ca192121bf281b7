/**
 * Waits with a time limit, so that a server that hangs ends the benchmark with a message instead of blocking
 * it. The parameter `what` completes that message: "Gave up after two minutes of waiting for …".
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as ProcessUsage from "./cluster/ProcessUsage.ts"
import { BenchFailed } from "./Scenario.ts"

/** Runs `effect`, and fails with `BenchFailed` if it takes more than two minutes. */
export const limit = <A, E, R>(what: string, effect: Effect.Effect<A, E, R>) =>
  Effect.timeoutOrElse(effect, {
    duration: "2 minutes",
    orElse: () =>
      Effect.fail(new BenchFailed({ message: `Gave up after two minutes of waiting for ${what}` }))
  })

/** Polls `condition` every 20 ms until it is true, for at most two minutes. */
export const until = <E, R>(what: string, condition: Effect.Effect<boolean, E, R>) =>
  limit(
    what,
    Effect.asVoid(Effect.repeat(condition, { until: (isMet) => isMet, schedule: Schedule.spaced(20) }))
  )

/** This is longer than the 100 ms for which etcd delays the commit of its database. */
const idleSampleMillis = 150
/** Processes count as idle if together they use less than a third of a core during one sample. */
const idleCpuMicros = (idleSampleMillis * 1000) / 3

/** Waits until these servers are idle, which takes at least one sample. */
export const untilIdle = (pids: ReadonlyArray<number>): Effect.Effect<void, BenchFailed> =>
  until(
    "the servers to become idle",
    Effect.gen(function* () {
      const cpuMicrosBefore = ProcessUsage.ofAll(pids).cpuMicros
      yield* Effect.sleep(idleSampleMillis)
      return ProcessUsage.ofAll(pids).cpuMicros - cpuMicrosBefore < idleCpuMicros
    })
  )
