/**
 * Replaces the real clock of statements, so that a slow host changes no result. Even the warning about a slow
 * statement can change a simulated run, because its fiber takes part in the seeded order of fibers.
 */
import * as Effect from "effect/Effect"
import * as CpuStopwatch from "@effect-raft/sqlite/internal/sql/CpuStopwatch"
import * as Stopwatch from "@effect-raft/sqlite/internal/sql/Stopwatch"

/**
 * Until the Scope closes, the stopwatch moves only by `advance`. It begins far from `TestClock`, so that
 * mixing the two shows.
 */
export const install = Effect.gen(function* () {
  let [millis, cpuMillis] = [1e9, 0]
  yield* Effect.acquireRelease(
    Effect.sync(() =>
      replace(
        () => millis,
        () => cpuMillis
      )
    ),
    (restore) => Effect.sync(restore)
  )
  /** `cpuShare` is the part of that time in which the thread has had a core. */
  const advance = (byMillis: number, cpuShare = 1): void => {
    millis += byMillis
    cpuMillis += cpuShare * byMillis
  }
  return { advance }
})

/** Runs an effect in which statements take no time. */
export const provide = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.scoped(Effect.andThen(install, effect))

/** Runs synchronous code, such as a simulation, in which statements take no time. */
export const whileStopped = <A>(run: () => A): A => {
  const restore = replace(() => 0)
  try {
    return run()
  } finally {
    restore()
  }
}

/** Replaces the real clock and the CPU time of statements, until the returned function is called. */
export const replace = (now: () => number, cpuNow = now): (() => void) => {
  const restores = [Stopwatch.replace(now), CpuStopwatch.replace(cpuNow)]
  return () => restores.forEach((restore) => restore())
}
