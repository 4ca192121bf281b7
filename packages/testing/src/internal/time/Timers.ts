/**
 * Timers that call a callback on virtual time. The simulated network uses them to delay messages, and so do
 * the clients and the node processes of a simulation for their own delays.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"

/** Calls `onTime` once, after `afterMillis`. */
export type SetTimer = (afterMillis: number, onTime: () => void) => void

/**
 * Sets a timer directly in `VirtualRuntime`, which costs less than forking a sleeping fiber for each message.
 * It is `undefined` in any other runtime.
 */
export const Timers = Context.Reference<SetTimer | undefined>("@effect-raft/testing/Alarm/Timers", {
  defaultValue: () => undefined
})

/**
 * Returns a function that sets timers. Those that are still pending when the scope closes never call back.
 */
export const make: Effect.Effect<SetTimer, never, Scope.Scope> = Effect.gen(function* () {
  const setRuntimeTimer = yield* Timers
  const scope = yield* Effect.scope
  if (setRuntimeTimer === undefined) return yield* sleepingTimers(scope)
  // `SetTimer` cannot cancel a timer, so one that outlives the scope still fires, but does nothing.
  let isClosed = false
  yield* Scope.addFinalizer(
    scope,
    Effect.sync(() => {
      isClosed = true
    })
  )
  return (afterMillis, onTime) =>
    setRuntimeTimer(afterMillis, () => {
      if (!isClosed) onTime()
    })
})

/** The fallback for other runtimes: each timer is a fiber that sleeps, and closing `scope` interrupts it. */
const sleepingTimers = (scope: Scope.Scope): Effect.Effect<SetTimer> =>
  Effect.gen(function* () {
    const fork = Effect.runForkWith(yield* Effect.annotateLogs(Effect.context(), { fiber: "alarm" }))
    const trackFiber = Fiber.runIn(scope)
    return (afterMillis, onTime) => {
      trackFiber(fork(Effect.map(Effect.sleep(afterMillis), onTime)))
    }
  })
