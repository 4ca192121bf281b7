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
const count = Orders.Node.use((node) => Effect.map(node.status, ({ schedule }) => schedule.count))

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
      assert.strictEqual(yield* count, 0)
    }).pipe(inMemory)
  )

  it.effect("runs in the order of due times, and of scheduling among equal ones", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      for (const [name, after] of [
        ["c", 30],
        ["a", 10],
        ["b1", 20],
        ["b2", 20],
        ["b3", 20]
      ] as const)
        yield* orders.Plan({ name, after })
      yield* TestClock.adjust(100)
      assert.deepEqual(yield* orders.Fired(), ["a", "b1", "b2", "b3", "c"])
    }).pipe(inMemory)
  )

  it.effect("that schedules itself runs at each of its times within one adjustment of the clock", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      yield* orders.Tick()
      yield* TestClock.adjust("1 hour")
      const ticks = yield* orders.state({ consistency: "stale" })
      assert.deepEqual(
        ticks.map(({ atMillis }) => atMillis / 60_000),
        Array.from({ length: 61 }, (_, minute) => minute)
      )
    }).pipe(inMemory)
  )

  it.effect("is replaced by its key, and cancelled by it", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      yield* orders.Plan({ name: "replaced", after: 10, key: "x" })
      yield* orders.Plan({ name: "kept", after: 50, key: "x" })
      yield* orders.Plan({ name: "cancelled", after: 10, key: "" })
      yield* orders.Cancel({ key: "" })
      yield* orders.Cancel({ key: "unknown" })
      assert.strictEqual(yield* count, 1)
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
        yield* Effect.flip(orders.Abort({ cancel: "x", throws }))
        yield* TestClock.adjust(100)
        assert.deepEqual(yield* orders.Fired(), ["kept"])
      }).pipe(inMemory)
  )

  it.effect("with invalid arguments fails its command without effect", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      for (const [position, [, expected]] of invalidCalls.entries()) {
        const error = yield* Effect.flip(orders.Untyped({ position }))
        assert.deepEqual([error.reason._tag, error.outcome], ["CommandFailed", "none"])
        assert.include(error.message, expected)
      }
      yield* TestClock.adjust(100)
      assert.deepEqual([yield* orders.Fired(), yield* count], [[], 0])
    }).pipe(inMemory)
  )

  if (includesSlow)
    it.effect("is accepted by a schedule of more than 8 MiB", () =>
      Effect.gen(function* () {
        const orders = yield* Orders
        for (let at = 0; at < 140; at++) yield* orders.Plan({ name: "a".repeat(65_000), after: 1_000 })
        assert.strictEqual(yield* count, 140)
      }).pipe(inMemory)
    )

  it.effect("that throws is kept as failed, one that returns an error is done, and the next one runs", () =>
    Effect.gen(function* () {
      const orders = yield* Orders
      for (const name of ["throws", "fails", "next"]) yield* orders.Plan({ name, after: 1 })
      yield* TestClock.adjust("1 minute")
      assert.deepEqual([yield* orders.Fired(), yield* count], [["next"], 1])
    }).pipe(inMemory, RaftTest.expectFailure("as asked"))
  )

  it.effect("appears in `committed` like any command", () =>
    Effect.gen(function* () {
      const [orders, node] = [yield* Orders, yield* Orders.Node]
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
      const [orders, node] = [yield* Orders, yield* RaftNode]
      yield* orders.Plan({ name: "late", after: 20 })
      const dueMillis = yield* orders.Plan({ name: "early", after: 10, key: "k" })
      const [first, ...others] = yield* node.scheduled({ limit: 1 })
      assert.deepInclude(first, { machine: Orders.key, name: "Fire", kind: "Command", key: "k", dueMillis })
      assert.isEmpty(others)
      assert.deepEqual(
        [yield* node.cancelScheduled(first!.id), yield* node.cancelScheduled(first!.id)],
        [true, false]
      )
      yield* TestClock.adjust(100)
      assert.deepEqual(yield* orders.Fired(), ["late"])
    }).pipe(inMemory)
  )
})

it.effect("Leadership.run works in layerMemory, with a valid token", () =>
  Effect.gen(function* () {
    const task = (token: number) =>
      Orders.use((orders) => Effect.andThen(orders.Fire({ name: "led" }, { token }), Effect.fail("done")))
    assert.strictEqual(yield* Effect.flip(Leadership.run(task)), "done")
    assert.deepEqual(yield* Orders.use((orders) => orders.Fired()), ["led"])
  }).pipe(inMemory)
)

it.live("layerMemory works on the real clock", () =>
  Effect.gen(function* () {
    const orders = yield* Orders
    yield* orders.Plan({ name: "a", after: 5 })
    yield* Stream.runHead(Stream.filter(orders.Fired.changes(), (names) => names.length > 0))
  }).pipe(inMemory)
)

const rounds = 20_000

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
      yield* Effect.sleep(1)
      assert.isBelow(yield* loop.state(), rounds)
    }).pipe(Effect.provide(Loop.layerMemory))
  )
