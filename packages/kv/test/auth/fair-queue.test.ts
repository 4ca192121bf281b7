/**
 * Tests `FairQueue`, in which passwords wait to be checked, with sleeps on the `TestClock` as its jobs.
 *
 * The queue runs one job at a time. Each job has a _source_, which is a client's address and a user name.
 * Here, "ax1" stands for the first job from the address "a" with the name "x".
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as FairQueue from "../../src/internal/auth/FairQueue.ts"

/**
 * Enqueues the space-separated `jobs` in order, each of which takes a second. The first starts at once, and
 * up to `capacity` others may wait.
 */
const enqueueAll = Effect.fnUntraced(function* (capacity: number, jobs: string) {
  const enqueue = FairQueue.make(capacity, Effect.fail("full"))
  const outcomes: Array<string> = []
  const fibers = yield* Effect.forEach(jobs.split(" "), (job) => {
    const address = job[0]!
    const name = job[1]!
    return enqueue([address, name], Effect.sleep("1 second")).pipe(
      Effect.match({
        onSuccess: () => outcomes.push(job),
        onFailure: () => outcomes.push(`rejected:${job}`)
      }),
      Effect.forkChild({ startImmediately: true })
    )
  })
  return {
    /** One fiber for each job, in the order of `jobs`. */
    fibers,
    /** Advances the clock, and returns all jobs that have succeeded or been rejected so far, in order. */
    advanceSeconds: (seconds: number) =>
      Effect.map(TestClock.adjust(seconds * 1000), () => outcomes.join(" "))
  }
})

it.effect("addresses take turns, and so do the names of one address", () =>
  Effect.gen(function* () {
    const { advanceSeconds } = yield* enqueueAll(10, "ax1 ax2 ax3 ay1 az1 bx1 bx2")
    // ax1 has started without waiting, so it did not use up a turn.
    assert.strictEqual(yield* advanceSeconds(2), "ax1 ax2")
    // From ax2 on, the addresses alternate, and the turns of "a" go to the names x, y, z and x.
    assert.strictEqual(yield* advanceSeconds(5), "ax1 ax2 bx1 ay1 bx2 az1 ax3")
  })
)

it.effect("a full queue rejects the newest job of the source that has the most jobs waiting", () =>
  Effect.gen(function* () {
    // ax1 runs, and ax2 to ax4 fill the queue. So ax5 is rejected, bx1 displaces ax4, and ay1 displaces ax3.
    const { advanceSeconds } = yield* enqueueAll(3, "ax1 ax2 ax3 ax4 ax5 bx1 ay1")
    assert.strictEqual(yield* advanceSeconds(4), "rejected:ax5 rejected:ax4 rejected:ax3 ax1 ax2 bx1 ay1")
  })
)

it.effect("when a waiting job and the running job are interrupted, the next job starts at once", () =>
  Effect.gen(function* () {
    const { advanceSeconds, fibers } = yield* enqueueAll(3, "ax1 ax2 ax3")
    const [running, waiting] = fibers
    yield* Fiber.interrupt(waiting!)
    yield* Fiber.interrupt(running!)
    assert.strictEqual(yield* advanceSeconds(1), "ax3")
  })
)
