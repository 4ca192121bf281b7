/**
 * Lets the user's storage engine, an `OnDiskStateMachine`, run one call at a time, and times those calls.
 * `Engine` and `EngineExports` make their calls through it. The times are for the metrics, `EngineCost` and
 * `EngineStall`.
 *
 * A call is never timed out. {@link warnIfStuck} only reports a long wait for the user's code.
 */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import { Durations } from "../trace/Durations.ts"

export type EngineCalls = ReturnType<typeof make>

type CallName = "apply" | "flush" | "export" | "install" | "sizeBytes"

export const make = (nowMillis: () => number) => {
  /** Held for the duration of each call to the engine. */
  const callLock = Semaphore.makeUnsafe(1)
  /** How long each kind of call has taken, for the metrics. */
  const durations: Record<CallName, Durations> = {
    apply: new Durations(),
    flush: new Durations(),
    export: new Durations(),
    install: new Durations(),
    sizeBytes: new Durations()
  }
  /** The call that holds `callLock`, if there is one. */
  let currentCall: { readonly name: CallName; readonly beganMillis: number } | undefined
  /** How long the latest `apply` took. */
  let lastApplyMillis = 0

  /** Runs `call` when no other call is running, and records its duration under `name`. */
  const oneAtATime = <A, E, R>(name: CallName, call: () => Effect.Effect<A, E, R>) =>
    callLock.withPermit(
      Effect.suspend(() => {
        currentCall = { name, beganMillis: nowMillis() }
        return call()
      }).pipe(Effect.ensuring(endCall))
    )
  const endCall = Effect.sync(() => {
    if (currentCall === undefined) return
    const millis = nowMillis() - currentCall.beganMillis
    durations[currentCall.name].add(millis / 1000)
    if (currentCall.name === "apply") lastApplyMillis = millis
    currentCall = undefined
  })

  return {
    oneAtATime,
    /** How long the current call has been running; 0 if there is none. */
    currentSeconds: () => (currentCall === undefined ? 0 : (nowMillis() - currentCall.beganMillis) / 1000),
    currentName: () => currentCall?.name,
    lastApplyMillis: () => lastApplyMillis,
    durations
  }
}

/** A wait for the user's code is reported after this long. */
export const stuckSeconds = 10

/**
 * Runs `wait`, and logs `warning` once if it takes longer than `stuckSeconds`. It keeps waiting afterwards.
 */
export const warnIfStuck = <A, E, R>(wait: Effect.Effect<A, E, R>, warning: string) =>
  Effect.raceFirst(
    wait,
    Effect.andThen(Effect.delay(Effect.logWarning(warning), stuckSeconds * 1000), Effect.never)
  )
