/** Timers with callbacks, for the simulated network and the processes of a simulation. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"

/** Calls `onTime` once, after `afterMillis`. */
export type SetTimer = (afterMillis: number, onTime: () => void) => void

/**
 * The timers of the runtime, which cost less than a sleeping fiber for each message; `undefined` if it has
 * none.
 */
export const Timers = Context.Reference<SetTimer | undefined>("@effect-raft/testing/Alarm/Timers", {
  defaultValue: () => undefined
})

/** Timers that work until the scope closes. */
export const make: Effect.Effect<SetTimer, never, Scope.Scope> = Effect.gen(function* () {
  const timers = yield* Timers
  const scope = yield* Effect.scope
  if (timers === undefined) return yield* sleepingTimers(scope)
  let isClosed = false
  yield* Scope.addFinalizer(
    scope,
    Effect.sync(() => {
      isClosed = true
    })
  )
  return (afterMillis, onTime) =>
    timers(afterMillis, () => {
      if (!isClosed) onTime()
    })
})

const sleepingTimers = (scope: Scope.Scope): Effect.Effect<SetTimer> =>
  Effect.gen(function* () {
    const fork = Effect.runForkWith(yield* Effect.annotateLogs(Effect.context(), { fiber: "alarm" }))
    const trackFiber = Fiber.runIn(scope)
    return (afterMillis, onTime) => {
      trackFiber(fork(Effect.map(Effect.sleep(afterMillis), onTime)))
    }
  })
