/**
 * Make a write visible to another task.
 *
 * Go: goroutines run in parallel. A read is sure to see a write only if a channel, a lock or another
 * synchronization orders the two: the write "happens before" the read. Anything else is a data race.
 *
 * Effect: all fibers share one thread, so a read sees every write that ran earlier, and there are no data
 * races. You still need a `Queue`, a `Deferred` or a join to make the write run first. Write first, then
 * signal: `Deferred.succeed` can run the waiter before it returns.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import { runAlone } from "./runAlone.ts"

/** Wrong: nothing orders the write and the read, and the forked fiber has not started. Returns 0. */
export const unordered = Effect.gen(function* () {
  let term = 0
  const write = Effect.sync(() => {
    term = 1
  })
  yield* Effect.forkChild(write)
  return term
})

/** The end of a fiber happens before `Fiber.join` returns. Returns 1. */
export const joined = Effect.gen(function* () {
  let term = 0
  const write = Effect.sync(() => {
    term = 1
  })
  const writer = yield* Effect.forkChild(write)
  yield* Fiber.join(writer)
  return term
})

/** An offer happens before the take of that message. Returns 1. */
export const sent = Effect.gen(function* () {
  let term = 0
  const done = yield* Queue.bounded<"done">(1)
  const write = Effect.sync(() => {
    term = 1
  })
  yield* Effect.forkChild(Effect.andThen(write, Queue.offer(done, "done")))
  yield* Queue.take(done)
  return term
})

/** The waiter sees the write before the signal, but not the one right after it. Returns 1. */
export const signalledTooEarly = Effect.gen(function* () {
  let term = 0
  const done = yield* Deferred.make<void>()
  const read = Effect.map(Deferred.await(done), () => term)
  const reader = yield* Effect.forkChild(read, { startImmediately: true })
  term = 1
  yield* Deferred.succeed(done, undefined)
  term = 2
  return yield* Fiber.join(reader)
})

runAlone(import.meta, Effect.all({ unordered, joined, sent, signalledTooEarly }))
