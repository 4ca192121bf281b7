/**
 * Runs the examples of docs/guides/machines/remote-clients.md on a simulated cluster without faults. The
 * guide shows the code between the `guide:` comments word for word, which is why one import stands among the
 * examples. The last test compares the two copies.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Guide from "./Guide.ts"

/** The state machine that the examples call. */
class Counter extends StateMachine.Service<Counter>()("app/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Increment: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      apply: (total, { by }) => ({ state: total + by, success: total + by })
    }
  },
  queries: { Total: { success: Schema.Int, read: (total) => total } }
}) {}

// guide: use
import { Effect, Stream } from "effect"

const countTwice = Effect.gen(function* () {
  const counter = yield* Counter
  // Each is applied once, even if the leader crashes.
  yield* counter.Increment({ by: 2 })
  return yield* counter.Increment({ by: 2 })
})
// guide: end

// guide: key
// The id is a random UUID that the order got when it was created.
const countOrder = Effect.fn(function* (orderId: string) {
  const counter = yield* Counter
  return yield* counter.Increment({ by: 1 }, { idempotencyKey: orderId })
})
// guide: end

// guide: expired
const countOnce = Effect.gen(function* () {
  const counter = yield* Counter
  const before = yield* counter.state()
  return yield* counter.Increment({ by: 2 }).pipe(
    Effect.catchReason("RaftError", "SessionExpired", (expired) =>
      // There is no other client here, so the state shows whether the command was applied.
      expired.outcome === "unknown" ? counter.state() : Effect.succeed(before)
    )
  )
})
// guide: end

// guide: reads
const readTwice = Effect.gen(function* () {
  const counter = yield* Counter
  const latest = yield* counter.Total()
  const maybeOld = yield* counter.Total(undefined, { consistency: "stale" })
  return { latest, maybeOld }
})
// guide: end

// guide: changes
const waitForTen = Effect.gen(function* () {
  const counter = yield* Counter
  yield* counter.Total.changes().pipe(
    Stream.takeUntil((total) => total >= 10),
    Stream.runForEach((total) => Effect.log(`The total is ${total}`))
  )
})
// guide: end

it.effect("the guide's examples apply each increment once, and their queries see the total", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3, seed: "guide" })
    const run = Effect.provideService(Counter, cluster.client(Counter))

    // The first example adds 2 twice, and the second adds 2 once. No session expires here, so its error
    // handler does not run.
    assert.strictEqual(yield* run(countTwice), 4)
    assert.strictEqual(yield* run(countOnce), 6)

    // A second call with the same idempotency key gets the first result, and adds nothing.
    const orderId = crypto.randomUUID()
    assert.strictEqual(yield* run(countOrder(orderId)), 7)
    assert.strictEqual(yield* run(countOrder(orderId)), 7)

    // Only the stale read may lag behind.
    const { latest, maybeOld } = yield* run(readTwice)
    assert.strictEqual(latest, 7)
    assert.isAtMost(maybeOld, 7)

    // Two more increments bring the total to 11. If the live query missed that, `waitForTen` would never end.
    yield* Effect.all([run(waitForTen), run(countTwice)], { concurrency: 2 }).pipe(
      Effect.provideService(References.MinimumLogLevel, "None")
    )
  })
)

it("the guide shows the same code that this file tests, in the same order", () => {
  const regions = Guide.readRegions(import.meta.filename)
  assert.isNotEmpty(regions)
  assert.deepStrictEqual(Guide.readUnmarkedBlocks("docs/guides/machines/remote-clients.md"), regions)
})
