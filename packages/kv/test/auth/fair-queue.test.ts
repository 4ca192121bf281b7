/** The queue in which passwords wait to be checked. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as FairQueue from "../../src/internal/auth/FairQueue.ts"

/** A job such as "ax1" has the address "a" and the name "x", and takes a second. */
const start = Effect.fnUntraced(function* (capacity: number, jobs: string) {
  const enqueue = FairQueue.make(capacity, Effect.fail("full"))
  const events: Array<string> = []
  const fibers = yield* Effect.forEach(jobs.split(" "), (job) =>
    enqueue([job[0]!, job[1]!], Effect.sleep("1 second")).pipe(
      Effect.match({ onSuccess: () => events.push(job), onFailure: () => events.push(`-${job}`) }),
      Effect.forkChild({ startImmediately: true })
    )
  )
  return {
    fibers,
    after: (seconds: number) => Effect.map(TestClock.adjust(seconds * 1000), () => events.join(" "))
  }
})

it.effect("addresses take turns, and so do the names of one address", () =>
  Effect.gen(function* () {
    const { after } = yield* start(10, "ax1 ax2 ax3 ay1 az1 bx1 bx2")
    assert.strictEqual(yield* after(2), "ax1 ax2")
    assert.strictEqual(yield* after(5), "ax1 ax2 bx1 ay1 bx2 az1 ax3")
  })
)

it.effect("a full queue rejects the newest job of the source with the most", () =>
  Effect.gen(function* () {
    const { after } = yield* start(3, "ax1 ax2 ax3 ax4 ax5 bx1 ay1")
    assert.strictEqual(yield* after(4), "-ax5 -ax4 -ax3 ax1 ax2 bx1 ay1")
  })
)

it.effect("an interrupted job gives up its place or its turn", () =>
  Effect.gen(function* () {
    const { after, fibers } = yield* start(3, "ax1 ax2 ax3")
    yield* Fiber.interrupt(fibers[1]!)
    yield* Fiber.interrupt(fibers[0]!)
    assert.strictEqual(yield* after(1), "ax3")
  })
)
