/**
 * The examples of docs/guides/machines/remote-clients.md. Its code blocks are copied from this file, and the
 * last test compares them.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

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

import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as References from "effect/References"
import { readFileSync } from "node:fs"

it.effect("the examples do what the guide says", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 3, seed: "guide" })
    const run = Effect.provideService(Counter, cluster.client(Counter))
    assert.strictEqual(yield* run(countTwice), 4)
    assert.strictEqual(yield* run(countOnce), 6)
    const orderId = crypto.randomUUID()
    assert.strictEqual(yield* run(countOrder(orderId)), 7)
    assert.strictEqual(yield* run(countOrder(orderId)), 7)
    const { latest, maybeOld } = yield* run(readTwice)
    assert.strictEqual(latest, 7)
    assert.isAtMost(maybeOld, 7)
    yield* Effect.all([run(waitForTen), run(countTwice)], { concurrency: 2 }).pipe(
      Effect.provideService(References.MinimumLogLevel, "None")
    )
  })
)

it("the code blocks of the guide are those of this file", () => {
  const file = readFileSync(new URL(import.meta.url), "utf8")
  const regions = Array.from(
    file.matchAll(/^\/\/ guide: (?!end).*\n([^]*?)\/\/ guide: end/gm),
    ([, code]) => code
  )
  const guide = readFileSync(new URL("../../docs/guides/machines/remote-clients.md", import.meta.url), "utf8")
  const shown = Array.from(guide.matchAll(/(?<!-->\n)^```ts\n([^]*?)^```/gm), ([, code]) => code)
  assert.deepStrictEqual(shown, regions)
})
