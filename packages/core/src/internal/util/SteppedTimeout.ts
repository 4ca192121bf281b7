import * as Effect from "effect/Effect"

const steps = 10

/**
 * A timeout for dials and handshakes that tolerates stalls of this process. Use it as
 * `effect.pipe(steppedTimeout(millis, onTimeout))`.
 *
 * After a stall, a single timer would fire before the bytes that have arrived meanwhile are read. A process
 * that is busy with many handshakes would then blame the other ends, and double its own work by starting
 * over. So the time passes in several short sleeps, and a stall of any length uses up only one of them.
 *
 * `effect` is only interrupted when `onTimeout` fails. So `onTimeout` can still inspect the attempt, and
 * return `Effect.never` to let it continue.
 */
export const steppedTimeout = <E>(millis: number, onTimeout: () => Effect.Effect<never, E>) =>
  Effect.raceFirst(
    Effect.gen(function* () {
      for (let step = 0; step < steps; step++) yield* Effect.sleep(millis / steps)
      return yield* onTimeout()
    })
  )
