/**
 * Tests _timers_, the commands that a handler schedules with `meta.schedule`, on the single node of
 * `layerMemory`. The clock is a `TestClock`, except in the two `it.live` tests. One test checks that
 * `Leadership.run`, the other way to start work on a leader, works in that layer too.
 *
 * In the state machine `Orders`, `Plan` schedules the command `Fire` for `after` milliseconds later. `Fire`
 * adds its name and time to the state, and the query `Fired` lists those names.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Leadership from "../../../src/Leadership.ts"
import { RaftNode } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { invalidCalls, Orders } from "../../support/Orders.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const inMemory = Effect.provide(Orders.layerMemory)
/** The number of timers in the schedule, including failed ones. */
const countScheduled = Orders.Node.use((node) => Effect.map(node.status, ({ schedule }) => schedule.count))

describe("a timer in layerMemory", () => {
  it.effect("runs when it is due, once, and not a millisecond earlier", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      const dueMillis = yield* orders.Plan({ name: "a", after: 600_000 })
      yield* TestClock.adjust(599_999)
      assert.deepEqual(yield* orders.Fired(), [])
      yield* TestClock.adjust(1)
      assert.deepEqual(yield* orders.state(), [{ name: "a", atMillis: dueMillis }])
      yield* TestClock.adjust("30 days")
      assert.deepEqual(yield* orders.Fired(), ["a"])
      assert.strictEqual(yield* countScheduled, 0)
    }).pipe(inMemory)
  )

  it.effect("runs in the order of the due times, and in the order of scheduling if those are equal", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      yield* orders.Plan({ name: "c", after: 30 })
      yield* orders.Plan({ name: "a", after: 10 })
      yield* orders.Plan({ name: "b1", after: 20 })
      yield* orders.Plan({ name: "b2", after: 20 })
      yield* orders.Plan({ name: "b3", after: 20 })
      yield* TestClock.adjust(100)
      assert.deepEqual(yield* orders.Fired(), ["a", "b1", "b2", "b3", "c"])
    }).pipe(inMemory)
  )

  it.effect("that schedules itself runs at each of its times within one adjustment of the clock", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      // `Tick` records its time, and schedules itself for a minute later.
      yield* orders.Tick()
      yield* TestClock.adjust("1 hour")
      const ticks = yield* orders.state({ consistency: "stale" })
      assert.deepEqual(
        ticks.map(({ atMillis }) => atMillis / 60_000),
        Array.from({ length: 61 }, (_, minute) => minute)
      )
    }).pipe(inMemory)
  )

  it.effect("is replaced by a later timer with the same key, and can be cancelled by its key", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      yield* orders.Plan({ name: "replaced", after: 10, key: "x" })
      yield* orders.Plan({ name: "kept", after: 50, key: "x" })
      // The empty string is a key like any other, and cancelling an unknown key does nothing.
      yield* orders.Plan({ name: "cancelled", after: 10, key: "" })
      yield* orders.Cancel({ key: "" })
      yield* orders.Cancel({ key: "unknown" })
      assert.strictEqual(yield* countScheduled, 1)
      yield* TestClock.adjust(100)
      assert.deepEqual(yield* orders.Fired(), ["kept"])
    }).pipe(inMemory)
  )

  it.effect.each([true, false])(
    "is neither scheduled nor cancelled by a command that fails (throws: %s)",
    (throws) =>
      Effect.gen(function* () {
        const orders = yield* Orders
        yield* orders.Plan({ name: "kept", after: 10, key: "x" })
        // `Abort` schedules a timer and cancels the key, and then throws or returns an error.
        yield* Effect.flip(orders.Abort({ cancel: "x", throws }))
        yield* TestClock.adjust(100)
        assert.deepEqual(yield* orders.Fired(), ["kept"])
      }).pipe(inMemory)
  )

  it.effect("with invalid arguments fails its command without effect", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      // `invalidCalls` lists arguments of `meta.schedule`, such as an unknown name, each with its error
      // message.
      for (const [position, [_arguments, expectedMessage]] of invalidCalls.entries()) {
        // `Untyped` schedules a valid timer, and then makes the invalid call at this position of the list.
        const error = yield* Effect.flip(orders.Untyped({ position }))
        assert.deepEqual([error.reason._tag, error.outcome], ["CommandFailed", "none"])
        assert.include(error.message, expectedMessage)
      }
      yield* TestClock.adjust(100)
      assert.deepEqual(yield* orders.Fired(), [])
      assert.strictEqual(yield* countScheduled, 0)
    }).pipe(inMemory)
  )

  if (includesSlow)
    it.effect("is accepted by a schedule of more than 8 MiB", () =>
      Effect.gen(function* () {
        const orders = yield* Orders
        // These take 8.7 MiB. The limit of 8 MiB applies only to a state machine with `hasOwnQuota`.
        const timerCount = 140
        for (let timer = 0; timer < timerCount; timer++)
          yield* orders.Plan({ name: "a".repeat(65_000), after: 1_000 })
        assert.strictEqual(yield* countScheduled, timerCount)
      }).pipe(inMemory)
    )

  it.effect(
    "is kept as failed if it throws, is done if it returns an error, and holds up no later timer in either case",
    () =>
      Effect.gen(function* () {
        const orders = yield* Orders
        // With the first two names, `Fire` throws, or returns its declared error.
        for (const name of ["throws", "fails", "next"]) yield* orders.Plan({ name, after: 1 })
        yield* TestClock.adjust("1 minute")
        assert.deepEqual(yield* orders.Fired(), ["next"])
        assert.strictEqual(yield* countScheduled, 1)
        const [kept] = yield* RaftNode.use((node) => node.scheduled())
        assert.strictEqual(kept!.state, "Failed")
        assert.include(kept!.lastError, "as asked")
      }).pipe(inMemory, RaftTest.expectFailure("as asked"))
  )

  it.effect("appears in `committed` like any command", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      const node = yield* Orders.Node
      yield* orders.Plan({ name: "a", after: 1 })
      yield* TestClock.adjust(1)
      const committed = yield* Stream.runCollect(Stream.take(node.committed({ from: 1 }), 2))
      assert.deepEqual(
        committed.map(({ command }) => command._tag),
        ["Plan", "Fire"]
      )
    }).pipe(inMemory)
  )

  it.effect("can be listed and cancelled by an operator", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      const node = yield* RaftNode
      yield* orders.Plan({ name: "late", after: 20 })
      const dueMillis = yield* orders.Plan({ name: "early", after: 10, key: "k" })
      const [first, ...others] = yield* node.scheduled({ limit: 1 })
      assert.deepInclude(first, { machine: Orders.key, name: "Fire", kind: "Command", key: "k", dueMillis })
      assert.isEmpty(others)

      assert.isTrue(yield* node.cancelScheduled(first!.id))
      assert.isFalse(yield* node.cancelScheduled(first!.id), "the timer is already gone")
      yield* TestClock.adjust(100)
      assert.deepEqual(yield* orders.Fired(), ["late"])
    }).pipe(inMemory)
  )
})

describe("layerMemory on the real clock", () => {
  it.live("a timer runs", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      yield* orders.Plan({ name: "a", after: 5 })
      // This waits until the timer has run. If it never does, the test times out.
      yield* Stream.runHead(Stream.filter(orders.Fired.changes(), (names) => names.length > 0))
      assert.deepEqual(yield* orders.Fired(), ["a"])
    }).pipe(inMemory)
  )

  /** Far more timers than a node can run during a sleep of 1 ms. */
  const rounds = 20_000

  /** `Again` counts its calls, and schedules itself without a delay until it has done so `rounds` times. */
  class Loop extends StateMachine.Service<Loop>()("test/Loop", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Again: {
        apply: (done, _, meta) => {
          if (done < rounds) meta.schedule("Again", {})
          return { state: done + 1 }
        }
      }
    }
  }) {}

  if (includesSlow)
    it.live("a command that schedules itself at once does not block the event loop of layerMemory", () =>
      Effect.gen(function* () {
        const loop = yield* Loop
        yield* loop.Again()
        // If the timers blocked the event loop, this sleep would end only after the last of them.
        yield* Effect.sleep(1)
        assert.isBelow(yield* loop.state(), rounds)
      }).pipe(Effect.provide(Loop.layerMemory))
    )
})

it.effect("Leadership.run runs its task in layerMemory, with a fencing token that commands accept", () =>
  Effect.gen(function* () {
    // The task ends with the error "done", which `Leadership.run` passes on.
    const task = (token: number) =>
      Orders.use((orders) => Effect.andThen(orders.Fire({ name: "led" }, { token }), Effect.fail("done")))
    assert.strictEqual(yield* Effect.flip(Leadership.run(task)), "done")
    assert.deepEqual(yield* Orders.use((orders) => orders.Fired()), ["led"])
  }).pipe(inMemory)
)
