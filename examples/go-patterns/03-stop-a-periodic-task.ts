/**
 * Do something periodically, until another task says stop.
 *
 * Go: both sides share a flag, which needs a lock or an atomic variable. The goroutine sees the flag only
 * when it wakes from its sleep.
 *
 * Effect: the fiber belongs to a Scope. Closing the Scope interrupts it while it sleeps, and waits until it
 * has ended. The time comes from the Clock, so in a test the five seconds pass at once.
 */
import * as Effect from "effect/Effect"
import * as Ref from "effect/Ref"
import * as Schedule from "effect/Schedule"
import { runAlone } from "./runAlone.ts"

export const heartbeatIntervalMillis = 800

/** Beats at once and then at every interval, as long as the Scope is open. */
const startHeartbeats = (beat: Effect.Effect<void>) =>
  beat.pipe(Effect.repeat(Schedule.spaced(heartbeatIntervalMillis)), Effect.forkScoped)

/** Sends heartbeats for five seconds. Then `Effect.scoped` closes the Scope, which stops them. */
export const beatForFiveSeconds = (beat: Effect.Effect<void>): Effect.Effect<void> =>
  startHeartbeats(beat).pipe(Effect.andThen(Effect.sleep("5 seconds")), Effect.scoped)

export const program = Effect.gen(function* () {
  const beats = yield* Ref.make(0)
  yield* beatForFiveSeconds(Ref.update(beats, (count) => count + 1))
  return `${yield* Ref.get(beats)} heartbeats in five seconds`
})

runAlone(import.meta, program)
