/**
 * Let each caller wait for the result of its own command.
 *
 * Go: all callers wait on one condition variable. Each `Broadcast` wakes all of them, and each checks whether
 * its index was applied or the server was killed.
 *
 * Effect: each caller has a `Deferred`, and the applier completes only the one for the index that it has
 * applied. A `Deferred` keeps its result, so it does not matter whether the caller already waits. It can also
 * carry an error.
 */
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { runAlone } from "./runAlone.ts"

export class Stopped extends Data.TaggedError("Stopped") {}

/** Starts a counter whose commands take 10 ms each. Returns the function that adds to it. */
export const startCounter = Effect.gen(function* () {
  const applyCh = yield* Queue.bounded<{ readonly index: number; readonly by: number }>(16)
  // The callers that wait for a result, by the index of their command.
  const waiting = new Map<number, Deferred.Deferred<number, Stopped>>()
  let lastIndex = 0
  let total = 0

  const applyNext = Effect.gen(function* () {
    const { by, index } = yield* Effect.delay(Queue.take(applyCh), "10 millis")
    total += by
    yield* Deferred.succeed(waiting.get(index)!, total)
    waiting.delete(index)
  })
  const failAll = () => Effect.forEach(waiting.values(), Deferred.fail(new Stopped()))
  yield* Effect.addFinalizer(() => Effect.andThen(Queue.shutdown(applyCh), failAll))
  yield* Effect.forkScoped(Effect.forever(applyNext))

  return Effect.fnUntraced(function* (by: number) {
    const result = yield* Deferred.make<number, Stopped>()
    lastIndex += 1
    const index = lastIndex
    waiting.set(index, result)
    // The offer returns false if the queue has been shut down.
    const isAccepted = yield* Queue.offer(applyCh, { index, by })
    if (!isAccepted) return yield* new Stopped()
    return yield* Deferred.await(result)
  })
})

/** Each of three concurrent callers gets the total after its own command: `[1, 11, 111]`. */
export const threeCallers = startCounter.pipe(
  Effect.flatMap((add) => Effect.forEach([1, 10, 100], add, { concurrency: "unbounded" })),
  Effect.scoped
)

runAlone(import.meta, threeCallers)
