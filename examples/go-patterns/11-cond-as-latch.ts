/**
 * Wake a task when a condition becomes true.
 *
 * Go: `cond.Wait` unlocks the mutex and suspends in one atomic step, so no `Broadcast` can fall between the
 * check and the wait.
 *
 * Effect: there is no mutex, and the runtime may preempt a fiber between its check and its `yield*`.
 * `Latch.release` wakes only fibers that already wait, so a signal in that gap is lost. `Latch.open` leaves
 * the latch open, so close the latch, check, and then wait. This works for only one waiter, because a second
 * could close the latch and erase the signal. Several waiters use a `SubscriptionRef`, whose changes begin
 * with the current value.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { runAlone } from "./runAlone.ts"

/** A way to use a `Latch` as a condition variable. */
export interface Cond {
  readonly waitUntil: (latch: Latch.Latch, isReady: () => boolean) => Effect.Effect<void>
  readonly signal: (latch: Latch.Latch) => Effect.Effect<unknown>
}

/** Wrong: the literal translation from Go. */
export const released: Cond = {
  waitUntil: Effect.fnUntraced(function* (latch, isReady) {
    while (!isReady()) yield* Latch.await(latch)
  }),
  signal: Latch.release
}

/** Right: a signal after the check leaves the latch open, so the wait returns at once. */
export const staysOpen: Cond = {
  waitUntil: Effect.fnUntraced(function* (latch, isReady) {
    while (true) {
      yield* Latch.close(latch)
      if (isReady()) return
      yield* Latch.await(latch)
    }
  }),
  signal: Latch.open
}

/**
 * Gives the other fibers enough turns to finish or to wait. A sleep would not do: on a busy machine, it can
 * end before they have run.
 */
const letOthersRun = Effect.repeat(Effect.yieldNow, { times: 10 })

/**
 * An applier does `steps` of other work and then waits for a commit, which comes as soon as the applier waits
 * or is preempted. Returns whether the applier missed the signal.
 */
const missesCommit = Effect.fnUntraced(function* (cond: Cond, steps: number) {
  const committed = yield* Latch.make()
  let commitIndex = 0
  const applier = Effect.gen(function* () {
    for (let step = 0; step < steps; step++) yield* Effect.sync(() => step)
    yield* cond.waitUntil(committed, () => commitIndex > 0)
  })
  const fiber = yield* Effect.forkChild(applier, { startImmediately: true })
  commitIndex = 1
  yield* cond.signal(committed)
  yield* letOthersRun
  const isStillWaiting = fiber.pollUnsafe() === undefined
  return isStillWaiting
})

/**
 * Returns the values of `steps` at which the signal is lost. The runtime preempts a fiber after 2,048 steps,
 * so one value near that puts the preemption between the check and the wait.
 */
export const lostWakeUps = (cond: Cond) =>
  Effect.filter(Arr.range(2030, 2060), (steps) => missesCommit(cond, steps), { concurrency: "unbounded" })

/** Three readers wait for the applied index to reach 1, 2 and 3. It reaches 2, so this returns `[1, 2]`. */
export const manyWaiters = Effect.gen(function* () {
  const applied = yield* SubscriptionRef.make(0)
  const continued: Array<number> = []
  const read = (index: number) =>
    SubscriptionRef.changes(applied).pipe(
      Stream.takeUntil((appliedIndex) => appliedIndex >= index),
      Stream.runDrain,
      Effect.map(() => continued.push(index))
    )
  for (const index of [1, 2, 3]) yield* Effect.forkChild(read(index))
  yield* SubscriptionRef.set(applied, 2)
  yield* letOthersRun
  return continued
})

runAlone(
  import.meta,
  Effect.all({ released: lostWakeUps(released), staysOpen: lostWakeUps(staysOpen), manyWaiters })
)
