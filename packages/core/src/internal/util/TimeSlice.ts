/**
 * Keeps loops over commands, queries and streams from blocking the event loop, which would delay heartbeats
 * and could cost a leader its majority. Limiting the number of items in a loop is not enough, because the
 * state machine decides how long each takes. So work is done in _time slices_ of a few milliseconds, between
 * which other fibers and I/O get their turn.
 *
 * A single loop uses {@link begin}. Many fibers that each do a little work share their slices through
 * {@link makeShared}.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Monotonic from "./Monotonic.ts"

/**
 * The length of a time slice: a loop yields after this time. A single item is never interrupted, and may take
 * longer.
 *
 * @since 0.1.0
 * @category functions
 */
export const sliceMillis = 5

/**
 * The length of a time slice for subscribers, which is shorter than usual. When thousands of them wake up,
 * the network, the web layer and the node can each use one slice in every tick of the event loop, for seconds
 * on end. A heartbeat's round trip takes several ticks, and so waits for many such slices.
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

/** How many items {@link inChunks} handles in one tick of the event loop. */
const chunkSize = 64

/**
 * Calls `handle` with the first chunk of `items` at once, and with each further chunk in a later tick of the
 * event loop. It is meant for refusing many waiting calls. Each refusal runs the fiber of its caller, so
 * thousands of them in one tick would hold up the heartbeats.
 *
 * If the fiber that it starts with `runFork` is interrupted, all remaining items are handled at once, so that
 * no caller is left waiting.
 */
export const inChunks = <A>(
  items: ReadonlyArray<A>,
  runFork: (effect: Effect.Effect<void>) => unknown,
  handle: (chunk: ReadonlyArray<A>) => void
): void => {
  /** The index of the first item that has not been handled. */
  let nextIndex = 0
  const handleUpTo = (endIndex: number) => {
    const chunk = items.slice(nextIndex, endIndex)
    nextIndex = endIndex
    if (chunk.length > 0) handle(chunk)
  }
  if (items.length > chunkSize) {
    const handleLaterChunks = Effect.gen(function* () {
      while (nextIndex < items.length) {
        yield* Effect.yieldNow
        handleUpTo(nextIndex + chunkSize)
      }
    })
    const handleRest = Effect.sync(() => handleUpTo(items.length))
    runFork(handleLaterChunks.pipe(Effect.ensuring(handleRest)))
  }
  // The fiber yields before it handles anything, so this is the first chunk.
  handleUpTo(nextIndex + chunkSize)
}

/** A step of work that takes at least this long is followed by a _rest_: a sleep instead of a mere yield. */
const slowStepMillis = 20

/**
 * Run this between two steps of a long task, such as a snapshot, a digest or the sending of streams. It
 * normally just yields. After a slow step, it sleeps three times as long as the step took, but at most a
 * second.
 *
 * The sleep is for times when V8 is marking a large heap, which makes every step many times slower, for
 * seconds. A heartbeat passes through several fibers, and with yields alone, it would wait for another slow
 * step at each of them.
 */
export const restAfter = (stepMillis: number): Effect.Effect<void> =>
  stepMillis < slowStepMillis ? Effect.yieldNow : Effect.sleep(Math.min(3 * stepMillis, 1000))

/**
 * Time slices that many fibers share, for example thousands of readers that one quorum round has woken.
 *
 * A shared slice is a budget, and not an interval on the clock: the durations of all pieces of work are added
 * up. Once they reach the length of a slice, further work waits until `serve` has yielded and begun the next
 * slice.
 *
 * @since 0.1.0
 * @category models
 */
export interface Shared {
  /**
   * Runs `work` immediately if the current slice has time left. Otherwise it first runs `wait`, which by
   * default is `awaitSlice`. A caller can pass its own `wait`, for example to wait in a queue that sheds
   * load.
   */
  readonly run: <A, E = never>(work: () => A, wait?: Effect.Effect<void, E>) => Effect.Effect<A, E>
  /** Queues `task` to run in a slice. Tasks run in the order of their arrival. */
  readonly schedule: (task: () => void) => void
  /**
   * Waits for a slice, in order of arrival. Everything that the fiber then does counts towards it, until its
   * next wait.
   */
  readonly awaitSlice: Effect.Effect<void>
  /**
   * Runs the queued tasks, resumes the waiting fibers, and begins new slices. Fork it once. When it is
   * interrupted, it runs all that is still queued, and from then on nothing has to wait.
   */
  readonly serve: Effect.Effect<never>
}

/**
 * Creates time slices that keep many fibers from collectively blocking the event loop. `nowMillis` is a
 * monotonic clock. The caller must fork `serve`.
 *
 * After a slow piece of work, the next slice begins only after a rest that is as long as that work took, up
 * to `maxRestMillis`. A write takes several ticks of the event loop, and without the rest, each of those
 * ticks would have to wait for another slow piece.
 *
 * @since 0.1.0
 * @category constructors
 */
export const makeShared = Effect.fnUntraced(function* (
  nowMillis: () => number,
  lengthMillis: number = sliceMillis,
  maxRestMillis: number = 0
): Effect.fn.Return<Shared> {
  const tasks = yield* Queue.unbounded<() => void>()
  /** How much of the current slice is used up. `timed` adds to it, and `serveTasks` resets it. */
  let spentMillis = 0
  /** The next slice must not begin before this time. It is set after a slow piece of work. */
  let restUntilMillis = 0
  /** `Draining` begins when `serve` is interrupted, and lasts until the remaining tasks have run. */
  let phase: "Serving" | "Draining" | "Ended" = "Serving"

  /** Runs `work`, and charges its duration to the current slice. */
  const timed = <A>(work: () => A): A => {
    const beganMillis = nowMillis()
    // `work` may call `timed` itself. Adding to this earlier value keeps the inner time from counting twice.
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

  const schedule = (task: () => void): void => {
    if (phase === "Ended") task()
    else Queue.offerUnsafe(tasks, task)
  }

  const awaitSlice = Effect.suspend(() => {
    if (phase !== "Serving") return Effect.void
    const mayRun = Deferred.makeUnsafe<void>()
    schedule(() => Deferred.doneUnsafe(mayRun, Effect.void))
    return Deferred.await(mayRun)
  })

  const serveTasks = Effect.gen(function* () {
    while (true) {
      // The task stays in the queue until it has run, so that an interruption of this fiber cannot lose it.
      const task = yield* Queue.peek(tasks)
      if (spentMillis >= lengthMillis) {
        const restMillis = restUntilMillis - nowMillis()
        yield* restMillis > 0 ? Effect.sleep(restMillis) : Effect.yieldNow
        spentMillis = 0
      }
      // A task of `awaitSlice` resumes its fiber synchronously. So all that the fiber does until its next
      // wait is charged here, before the next task is taken.
      timed(task)
      yield* Queue.take(tasks)
    }
  })

  /**
   * Runs the remaining tasks. A task may schedule the next one, which is still queued in this phase: if it
   * ran at once, a long chain of such tasks would overflow the stack.
   */
  const drainTasks = Effect.gen(function* () {
    phase = "Draining"
    while (Queue.sizeUnsafe(tasks) > 0) {
      const remaining = yield* Queue.clear(tasks)
      for (const task of remaining) task()
    }
    phase = "Ended"
  })

  return {
    run: (work, wait) =>
      Effect.suspend(() =>
        spentMillis < lengthMillis || phase !== "Serving"
          ? Effect.succeed(timed(work))
          : Effect.map(wait ?? awaitSlice, () => timed(work))
      ),
    schedule,
    awaitSlice,
    serve: serveTasks.pipe(Effect.ensuring(drainTasks))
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
