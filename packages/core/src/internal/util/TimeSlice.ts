/**
 * Keeps loops over commands, queries and streams from blocking the event loop. The cost of one item is the
 * state machine's business, so a limit on their number is not a limit on time, and heartbeats would wait for
 * all of them.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Monotonic from "./Monotonic.ts"

/**
 * A loop yields after this time. A single item may take longer.
 *
 * @since 0.1.0
 * @category functions
 */
export const sliceMillis = 5

/**
 * Subscribers get shorter slices. The network, the web layer and the node can each use one slice per event
 * loop tick for seconds on end, and a heartbeat's round trip takes several ticks.
 *
 * @since 0.1.0
 * @category functions
 */
export const subscriberSliceMillis = 1

/** Begins a slice. The returned function says whether it is over. */
export const begin = (nowMillis: () => number, lengthMillis = sliceMillis): (() => boolean) => {
  const endMillis = nowMillis() + lengthMillis
  return () => nowMillis() >= endMillis
}

const chunkSize = 64

/**
 * Calls `handle` with the first items at once, and with the others in later ticks of the event loop. It is
 * for refusals, each of which runs a caller: thousands of them in one tick would hold up the heartbeats.
 */
export const inChunks = <A>(
  items: ReadonlyArray<A>,
  runFork: (effect: Effect.Effect<void>) => unknown,
  handle: (chunk: ReadonlyArray<A>) => void
): void => {
  let next = 0
  const handleUpTo = (end: number) => {
    const chunk = items.slice(next, end)
    next = end
    if (chunk.length > 0) handle(chunk)
  }
  if (items.length > chunkSize)
    runFork(
      Effect.gen(function* () {
        while (next < items.length) {
          yield* Effect.yieldNow
          handleUpTo(next + chunkSize)
        }
      }).pipe(Effect.ensuring(Effect.sync(() => handleUpTo(items.length))))
    )
  handleUpTo(next + chunkSize)
}

/** A step of background work that takes this long is followed by a pause. */
const slowStepMillis = 20

/**
 * What a fiber does between two steps of a snapshot, a digest or a stream: it yields, or after a slow step it
 * sleeps three times as long. While V8 marks a large heap, every step takes many times longer, for seconds. A
 * heartbeat passes several fibers, and would wait for such a step at each of them.
 */
export const restAfter = (stepMillis: number): Effect.Effect<void> =>
  stepMillis < slowStepMillis ? Effect.yieldNow : Effect.sleep(Math.min(3 * stepMillis, 1000))

/**
 * Slices that many fibers share, for example thousands of readers that one quorum round has woken.
 *
 * @since 0.1.0
 * @category models
 */
export interface Shared {
  /**
   * Runs `work` immediately if the slice has time left, and otherwise after `wait`, which by default is
   * `awaitSlice`.
   */
  readonly run: <A, E = never>(work: () => A, wait?: Effect.Effect<void, E>) => Effect.Effect<A, E>
  /** Runs `task` in a slice, in order of arrival. */
  readonly schedule: (task: () => void) => void
  /**
   * Waits for a slice, in order of arrival. Everything that the fiber then does counts towards it, until its
   * next wait.
   */
  readonly awaitSlice: Effect.Effect<void>
  /**
   * The fiber that starts new slices, and lets the waiting fibers continue. After it has ended, nothing
   * waits.
   */
  readonly serve: Effect.Effect<never>
}

/**
 * Creates time slices that keep many fibers from collectively blocking the event loop. `nowMillis` is a
 * monotonic clock. After a slow piece of work the others wait for the same length of time, up to
 * `maxRestMillis`. A write takes several ticks of the event loop, and without that rest each tick would wait
 * for another slow piece.
 *
 * @since 0.1.0
 * @category constructors
 */
export const makeShared = Effect.fnUntraced(function* (
  nowMillis: () => number,
  lengthMillis: number = sliceMillis,
  maxRestMillis: number = 0
): Effect.fn.Return<Shared> {
  const waiting = yield* Queue.unbounded<() => void>()
  let spentMillis = 0
  let restUntilMillis = 0
  let hasEnded = false
  let isDrained = false

  const timed = <A>(work: () => A): A => {
    const beganMillis = nowMillis()
    // `work` may contain timed work, which must not count twice.
    const spentBeforeMillis = spentMillis
    try {
      return work()
    } finally {
      const endMillis = nowMillis()
      const tookMillis = endMillis - beganMillis
      spentMillis = spentBeforeMillis + tookMillis
      if (tookMillis >= slowStepMillis) restUntilMillis = endMillis + Math.min(tookMillis, maxRestMillis)
    }
  }

  const schedule = (task: () => void): void => (isDrained ? task() : void Queue.offerUnsafe(waiting, task))

  const awaitSlice = Effect.suspend(() => {
    if (hasEnded) return Effect.void
    const mayRun = Deferred.makeUnsafe<void>()
    schedule(() => Deferred.doneUnsafe(mayRun, Effect.void))
    return Deferred.await(mayRun)
  })

  return {
    run: (work, wait) =>
      Effect.suspend(() =>
        spentMillis < lengthMillis || hasEnded
          ? Effect.succeed(timed(work))
          : Effect.map(wait ?? awaitSlice, () => timed(work))
      ),
    schedule,
    awaitSlice,
    serve: Effect.gen(function* () {
      while (true) {
        // It stays in the queue until it has run, so that an interruption of this fiber cannot lose it.
        const task = yield* Queue.peek(waiting)
        if (spentMillis >= lengthMillis) {
          const restMillis = restUntilMillis - nowMillis()
          yield* restMillis > 0 ? Effect.sleep(restMillis) : Effect.yieldNow
          spentMillis = 0
        }
        // This runs the waiting fiber, so its time counts before the next one is taken.
        timed(task)
        yield* Queue.take(waiting)
      }
    }).pipe(
      Effect.ensuring(
        Effect.gen(function* () {
          hasEnded = true
          // A task may schedule the next one.
          while (Queue.sizeUnsafe(waiting) > 0) for (const task of yield* Queue.clear(waiting)) task()
          isDrained = true
        })
      )
    )
  }
})

/**
 * Creates shared time slices, and serves them until the Scope closes.
 *
 * @since 0.1.0
 * @category constructors
 */
export const startShared = Effect.fnUntraced(function* (lengthMillis: number) {
  const clock = yield* Clock.Clock
  const slices = yield* makeShared(() => Monotonic.millisOf(clock), lengthMillis)
  yield* Effect.forkScoped(slices.serve, { startImmediately: true })
  return slices
})
