/**
 * Runs the unchanged code of web pages in a `VirtualRuntime`, so that a run depends only on its seed. A page
 * starts its fibers with `Effect.runFork`, so it inherits neither the simulation's clock nor its scheduler.
 * Instead, `install` replaces the globals that a page uses. A page also uses promises, which
 * `VirtualRuntime.run` would never continue, so this file has a `run` of its own.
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

const uuidBytes = 16

/** Gives pages the simulation's clock, task queue and random numbers, until the Scope closes. */
export const install = Effect.fnUntraced(function* (rng: Rng): Effect.fn.Return<void, never, Scope.Scope> {
  const dispatcher = (yield* Scheduler.Scheduler).makeDispatcher()
  // An empty Context yields Effect's default Clock, which is the object that the pages' fibers use.
  yield* override(Context.get(Context.empty(), Clock.Clock), yield* Clock.Clock)
  yield* override(Math, { random: () => rng.next() })
  // Only the bytes of a page's `makeUuid` come from the seed. The core's `Entropy` calls this function too,
  // to refill a pool that outlives the run, and that later tests in this process draw from.
  const fillSecurely = crypto.getRandomValues.bind(crypto)
  yield* override(crypto, {
    getRandomValues: (bytes: Uint8Array<ArrayBuffer>) =>
      bytes.length === uuidBytes ? bytes.map(() => rng.below(256)) : fillSecurely(bytes)
  })
  // Effect's default scheduler continues fibers through `setImmediate`.
  yield* override(globalThis, {
    setImmediate: (task: () => void) => {
      const immediate = { isCleared: false }
      dispatcher.scheduleTask(() => {
        if (!immediate.isCleared) task()
      }, 0)
      return immediate
    },
    clearImmediate: (immediate: { isCleared: boolean }) => {
      immediate.isCleared = true
    }
  })
})

/**
 * Waits until all promises that can continue have done so. Node runs the callback of `nextTick` when no
 * microtask is left, but before any timer or I/O, so no code outside the simulation sees the replaced
 * globals.
 */
const drainMicrotasks = () => new Promise((resolve) => process.nextTick(resolve))

/**
 * Like `VirtualRuntime.run`, but promises continue after each step, as in a browser. The program gets the
 * function `spend`, which advances the clock at once, to simulate synchronous code that takes time. Rejects
 * if the program fails, or waits for something that cannot happen.
 */
export const run = async <A, E>(
  seed: string,
  program: (spend: (millis: number) => void) => Effect.Effect<A, E>
): Promise<A> => {
  const spend = (millis: number): void => {
    execution.nowMillis += millis
  }
  const execution: VirtualRuntime.Execution<A, E> = VirtualRuntime.start(program(spend), {
    seed,
    interleave: true
  })
  do await drainMicrotasks()
  while (execution.exit === undefined && execution.step())
  return Effect.runSync(execution.exit ?? Exit.die(new VirtualRuntime.Stuck(execution.nowMillis)))
}
