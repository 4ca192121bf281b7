/**
 * Stops the clocks and timers of this process. Otherwise time slices, heartbeats and the fsync policy would
 * react to a busy machine, and the counts with them. It replaces globals and not Effect's `Clock`, because
 * the calls of the real `Clock` are part of the cost.
 */
import * as Effect from "effect/Effect"

const real = { setTimeout, clearTimeout, nanos: process.hrtime.bigint.bind(process.hrtime), millis: Date.now }

interface Timer {
  readonly fire: () => void
  readonly millis: number | undefined
  armed: NodeJS.Timeout
}

/** The timers that have neither fired nor been cleared, by the handle that their owner has. */
const pending = new Map<unknown, Timer>()
let stoppedAt: { readonly nanos: bigint; readonly millis: number } | undefined

/**
 * One delay for all held timers keeps them in one of Node's lists. Sorting several lists depends on the real
 * time.
 */
const heldMillis = 2 ** 31 - 1

const arm = (fire: () => void, millis: number | undefined) =>
  real.setTimeout(fire, stoppedAt === undefined ? millis : heldMillis)

const setStoppedAt = (time: typeof stoppedAt): void => {
  stoppedAt = time
  for (const timer of pending.values()) {
    const previous = timer.armed
    real.clearTimeout(previous)
    timer.armed = arm(timer.fire, timer.millis)
    if (!previous.hasRef()) timer.armed.unref()
  }
}

/** Replaces the globals for the rest of the process. Run it before the first node starts. */
export const install: Effect.Effect<void> = Effect.sync(() => {
  // Every fsync seems fast, also in the warm-up, so none moves to the thread pool, whose order varies.
  performance.now = () => 0
  // Like the real clock, the stopped one allocates its result.
  process.hrtime.bigint = () => (stoppedAt === undefined ? real.nanos() : stoppedAt.nanos + BigInt(0))
  Date.now = () => stoppedAt?.millis ?? real.millis()
  Object.assign(globalThis, {
    setTimeout: (run: (...args: Array<unknown>) => void, millis?: number, ...args: Array<unknown>) => {
      const fire = () => {
        pending.delete(handle)
        run(...args)
      }
      const handle = arm(fire, millis)
      pending.set(handle, { fire, millis, armed: handle })
      return handle
    },
    clearTimeout: (handle: NodeJS.Timeout | undefined) => {
      real.clearTimeout(pending.get(handle)?.armed ?? handle)
      pending.delete(handle)
    }
  })
})

/** Runs `effect` while the clocks stand still and no timer fires. Afterwards each timer starts again. */
export const whileStopped = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.acquireUseRelease(
    Effect.sync(() => setStoppedAt({ nanos: real.nanos(), millis: real.millis() })),
    () => effect,
    () => Effect.sync(() => setStoppedAt(undefined))
  )

/** A sleep that also ends while the time is stopped. */
export const sleepInRealTime = (millis: number): Effect.Effect<void> =>
  Effect.callback((resume) => {
    const timer = real.setTimeout(() => resume(Effect.void), millis)
    return Effect.sync(() => real.clearTimeout(timer))
  })
