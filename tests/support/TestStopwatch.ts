/**
 * Lets a test control the two stopwatches with which `@effect-raft/sqlite` times SQL statements: one for real
 * time, and one for the thread's CPU time. They ignore Effect's `Clock`, so on a slow host a statement could
 * exceed its time limit even in a test with virtual time. A mere warning about a slow statement can change a
 * simulated run too, because its fiber takes part in the seeded order of fibers.
 *
 * The stopwatches are global, so a replacement applies to everything that runs in this process.
 */
import * as Effect from "effect/Effect"
import * as CpuStopwatch from "@effect-raft/sqlite/internal/sql/CpuStopwatch"
import * as Stopwatch from "@effect-raft/sqlite/internal/sql/Stopwatch"

/** The first reading is far from the time of `TestClock`, so that code which mixes up the two is noticed. */
const startMillis = 1e9

/** Stops both stopwatches until the Scope closes. They then move only when the test calls `advance`. */
export const install = Effect.gen(function* () {
  let millis = startMillis
  let cpuMillis = 0
  yield* Effect.acquireRelease(
    Effect.sync(() =>
      replace(
        () => millis,
        () => cpuMillis
      )
    ),
    (restore) => Effect.sync(restore)
  )
  /** Lets time pass. `cpuShare`, from 0 to 1, is the part of it in which the thread has run on a CPU. */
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

/** Makes the stopwatches read `now` and `cpuNow`, in milliseconds, until the returned function is called. */
export const replace = (now: () => number, cpuNow = now): (() => void) => {
  const restores = [Stopwatch.replace(now), CpuStopwatch.replace(cpuNow)]
  return () => restores.forEach((restore) => restore())
}
