/**
 * Four tasks produce jobs, and one consumes them.
 *
 * Go: the channel is the only thing that they share, so no lock is needed. The producers run until the
 * process ends.
 *
 * Effect: the same with a bounded `Queue`, whose producers wait while it is full. When the consumer has
 * enough, the Scope closes and the producers end.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { runAlone } from "./runAlone.ts"

export interface Job {
  readonly producer: number
  readonly job: number
}

const queueCapacity = 2

/**
 * Makes jobs 0, 1, 2, … and waits while the queue is full. Producer 0 needs 100 ms per job, producer 1 needs
 * 200 ms, and so on.
 */
const produce = Effect.fnUntraced(function* (jobs: Queue.Enqueue<Job>, producer: number) {
  for (let job = 0; ; job++) {
    yield* Effect.sleep(100 * (producer + 1))
    yield* Queue.offer(jobs, { producer, job })
  }
})

/** Starts four producers and handles their first `count` jobs, one at a time. Returns those jobs in order. */
export const consume = Effect.fnUntraced(function* (
  count: number,
  handle: (job: Job) => Effect.Effect<void>
) {
  const jobs = yield* Queue.bounded<Job>(queueCapacity)
  yield* Effect.forEach(Arr.range(0, 3), (producer) => Effect.forkScoped(produce(jobs, producer)))
  return yield* Effect.forEach(Arr.range(1, count), () => Effect.tap(Queue.take(jobs), handle))
}, Effect.scoped)

runAlone(
  import.meta,
  consume(8, () => Effect.void)
)
