/**
 * Runs the unchanged code of pages in a `VirtualRuntime`. A page starts its fibers with `Effect.runFork`, so
 * it inherits nothing from the simulation. Instead, the globals that it uses are replaced while the
 * simulation runs.
 */
import type { Rng } from "@effect-raft/testing/internal/Rng"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { Clock, Context, Effect, Exit, Scheduler, type Scope } from "effect"

/** Overrides properties of `target` until the Scope closes. */
export const override = (target: object, properties: object) =>
  Effect.forEach(Object.entries(properties), ([key, value]: [string, unknown]) =>
    Effect.acquireRelease(
      Effect.sync(() => {
        const original = Object.getOwnPropertyDescriptor(target, key)
        Object.defineProperty(target, key, { value, configurable: true, writable: true })
        return original
      }),
      (original) =>
        Effect.sync(() =>
          original === undefined
            ? Reflect.deleteProperty(target, key)
            : Object.defineProperty(target, key, original)
        )
    )
  )

/** Gives pages the simulation's clock, task queue and random numbers, until the Scope closes. */
export const install = Effect.fnUntraced(function* (rng: Rng): Effect.fn.Return<void, never, Scope.Scope> {
  const dispatcher = (yield* Scheduler.Scheduler).makeDispatcher()
  yield* override(Context.get(Context.empty(), Clock.Clock), yield* Clock.Clock)
  yield* override(Math, { random: () => rng.next() })
  yield* override(crypto, { getRandomValues: (bytes: Uint8Array) => bytes.map(() => rng.below(256)) })
  yield* override(globalThis, {
    setImmediate: (task: () => void) => {
      const immediate = { isCleared: false }
      dispatcher.scheduleTask(() => immediate.isCleared || task(), 0)
      return immediate
    },
    clearImmediate: (immediate: { isCleared: boolean }) => (immediate.isCleared = true)
  })
})

/**
 * Node runs the callback when no microtask is left, but before any timer or I/O, so nothing else sees the
 * replaced globals.
 */
const drainMicrotasks = () => new Promise((resolve) => process.nextTick(resolve))

/**
 * Like `VirtualRuntime.run`, but promises continue after each step, as in a browser. The program gets a
 * function with which synchronous code can take time.
 */
export const run = async <A, E>(
  seed: string,
  program: (spend: (millis: number) => void) => Effect.Effect<A, E>
): Promise<A> => {
  const execution: VirtualRuntime.Execution<A, E> = VirtualRuntime.start(
    program((millis) => (execution.nowMillis += millis)),
    { seed, interleave: true }
  )
  do await drainMicrotasks()
  while (execution.exit === undefined && execution.step())
  return Effect.runSync(execution.exit ?? Exit.die(new VirtualRuntime.Stuck(execution.nowMillis)))
}
