import * as Effect from "effect/Effect"

const steps = 10

/**
 * A timeout for dials and handshakes. The time passes in steps, so that a stall of this process counts as
 * only one. A single timer would fire before the bytes that arrived meanwhile are read: a process that is
 * busy with many handshakes would blame the other ends, and double its own work by starting over.
 *
 * The effect keeps running until `onTimeout` has failed.
 */
export const steppedTimeout = <E>(millis: number, onTimeout: () => Effect.Effect<never, E>) =>
  Effect.raceFirst(
    Effect.gen(function* () {
      for (let step = 0; step < steps; step++) yield* Effect.sleep(millis / steps)
      return yield* onTimeout()
    })
  )
