/**
 * Stops the clocks and timers of this process while `pnpm cost` measures. Time slices, heartbeats and the
 * fsync policy all depend on the time, so otherwise the counts would depend on how busy the host is.
 *
 * It replaces globals, and not Effect's `Clock`, because the calls of the real `Clock` are part of the cost.
 *
 * A Node timer cannot be paused. So when the time stops, each pending timer is _held_: it is replaced by one
 * with a delay so long that it never fires. When the time resumes, the timer starts over with its full
 * delay.
 */
import * as Effect from "effect/Effect"

/** The original functions, saved before `install` replaces them. */
const real = { setTimeout, clearTimeout, nanos: process.hrtime.bigint.bind(process.hrtime), millis: Date.now }

/** A timer that was requested through the replaced `setTimeout`. */
interface Timer {
  readonly fire: () => void
  /** The delay that was requested. */
  readonly millis: number | undefined
  /** The Node timer that currently stands for it. It is replaced whenever the time stops or resumes. */
  armed: NodeJS.Timeout
}

/**
 * The timers that have neither fired nor been cleared. The key is the handle that `setTimeout` returned,
 * which is the first Node timer that was armed for it.
 */
const pending = new Map<unknown, Timer>()

/** What the clocks show while they are stopped. It is `undefined` while they run. */
let stoppedAt: { readonly nanos: bigint; readonly millis: number } | undefined

/**
 * The delay of a held timer, which is the longest that Node accepts. All held timers have the same delay,
 * because Node keeps a list of timers for each delay, and the work of sorting several lists depends on the
 * real time.
 */
const heldMillis = 2 ** 31 - 1

/** Starts a Node timer, which is held if the time is stopped. */
const arm = (fire: () => void, millis: number | undefined) =>
  real.setTimeout(fire, stoppedAt === undefined ? millis : heldMillis)

/** Stops the clocks at `time`, or resumes them if it is `undefined`, and arms each pending timer anew. */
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
  // The log times its fsyncs with this clock, and moves slow ones to the thread pool, where they end in a
  // varying order. So this clock is always stopped, even in the warm-up, and every fsync seems fast.
  performance.now = () => 0
  // Adding zero makes the stopped clock allocate its result, as the real one does.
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
