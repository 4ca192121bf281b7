/**
 * Wake a task when a condition becomes true.
 *
 * Go: `cond.Wait` unlocks the mutex and suspends in one atomic step, so no `Broadcast` can fall between the
 * check and the wait.
 *
 * Effect: there is no mutex, and the runtime may preempt a fiber between its check and its `yield*`.
 * `Latch.release` wakes only fibers that already wait, so that wake-up is lost. `Latch.open` stays open:
 * close the latch, check, then wait. Only one fiber may close it. Several waiters use a `SubscriptionRef`,
 * whose changes begin with the current value.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { runAlone } from "./runAlone.ts"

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
 * An applier does `steps` of other work and then waits for a commit. Returns whether it missed the commit.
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
  yield* Effect.sleep("100 millis")
  return fiber.pollUnsafe() === undefined
})

/** The amounts of work at which the wake-up is lost. The runtime preempts a fiber after 2,048 steps. */
export const lostWakeUps = (cond: Cond) =>
  Effect.filter(Arr.range(2030, 2060), (steps) => missesCommit(cond, steps), { concurrency: "unbounded" })

/** Readers wait for different indexes. Returns those that have continued when the applied index is 2. */
export const manyWaiters = Effect.gen(function* () {
  const applied = yield* SubscriptionRef.make(0)
  const continued: Array<number> = []
  const read = (index: number) =>
    SubscriptionRef.changes(applied).pipe(
      Stream.takeUntil((last) => last >= index),
      Stream.runDrain,
      Effect.map(() => continued.push(index))
    )
  for (const index of [1, 2, 3]) yield* Effect.forkChild(read(index))
  yield* SubscriptionRef.set(applied, 2)
  yield* Effect.sleep("100 millis")
  return continued
})

runAlone(
  import.meta,
  Effect.all({ released: lostWakeUps(released), staysOpen: lostWakeUps(staysOpen), manyWaiters })
)
