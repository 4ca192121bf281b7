/**
 * What subscribers of a query's `changes` share. `@effect-raft/sqlite` has the property test, for both kinds
 * of state.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { NoLeader } from "../../../src/RaftError.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as FirstAnswers from "../../../src/internal/machines/live/FirstAnswers.ts"
import * as RemoteStreams from "../../../src/internal/machines/live/RemoteStreams.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"

let runs = 0

const definition = {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: {
      payload: { by: Schema.Int },
      apply: (total: number, { by }: { readonly by: number }) => ({ state: total + by })
    }
  },
  queries: {
    Count: {
      payload: { unit: Schema.Int },
      success: Schema.Int,
      read: (total: number, { unit }: { readonly unit: number }) => {
        runs += 1
        return Math.floor(total / unit)
      }
    }
  }
}

class Counter extends StateMachine.Service<Counter>()("test/Counter", definition) {}
class Other extends StateMachine.Service<Other>()("test/Other", definition) {}

const start = Effect.gen(function* () {
  const cluster = yield* RaftTest.make([Counter, Other], { size: 1 })
  const add = (by: number, machine: typeof Counter | typeof Other = Counter) =>
    Effect.andThen(cluster.client(machine).Add({ by }), cluster.advance(10))
  yield* add(0)
  /** One subscriber in the node and one remote client. After each answer they wait for `consume`. */
  const follow = (unit: number, consume: Effect.Effect<void> = Effect.void) =>
    Effect.forEach([cluster.at(Counter, "n1"), cluster.remote(Counter, "n1")], ({ Count }) => {
      const seen: Array<number> = []
      return Count.changes({ unit }).pipe(
        Stream.runForEach((count) => Effect.suspend(() => (seen.push(count), consume))),
        Effect.forkScoped,
        Effect.as(seen)
      )
    }).pipe(Effect.tap(cluster.advance(10)))
  runs = 0
  return { add, cluster, follow }
})

it.effect(
  "a query runs once for all subscribers, only after its state has changed, and not after they left",
  () =>
    Effect.gen(function* () {
      const { add, follow } = yield* start
      yield* Effect.scoped(
        Effect.gen(function* () {
          const seen = [...(yield* follow(2)), ...(yield* follow(2))]
          yield* add(0)
          yield* add(1, Other)
          assert.strictEqual(runs, 1)
          yield* add(1)
          yield* add(1)
          assert.strictEqual(runs, 3)
          for (const answers of seen) assert.deepStrictEqual(answers, [0, 1])
        })
      )
      // The answer is still current, so only a node that has dropped it runs the query again.
      yield* Effect.scoped(follow(2))
      assert.strictEqual(runs, 4)
      yield* add(1)
      assert.strictEqual(runs, 4)
    })
)

it.effect("a slow subscriber gets the latest answer, and the others get each one meanwhile", () =>
  Effect.gen(function* () {
    const { add, cluster, follow } = yield* start
    const mayContinue = yield* Latch.make()
    const [slow, fast] = [yield* follow(1, mayContinue.await), yield* follow(1)]
    yield* Effect.replicateEffect(add(1), 3)
    for (const answers of fast) assert.deepStrictEqual(answers, [0, 1, 2, 3])
    yield* mayContinue.open
    yield* cluster.advance(10)
    for (const answers of slow) assert.deepStrictEqual(answers, [0, 3])
  })
)

it("an answer is encoded once for all remote subscribers", () => {
  const { machine } = Counter.internals
  const instance = standalone(machine)
  const query = machine.query.encode({ _tag: "Count", unit: 1 } as never)
  const request = RemoteStreams.request.encode({ _tag: "Answers", query })
  const item = instance.subscribe(request, constVoid).next()
  assert.isDefined(item)
  assert.strictEqual(instance.subscribe(request, constVoid).next(), item)
})

it.effect("the first answers at a follower that is behind include an acknowledged write", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((id) => id !== leader)!
    for (const [before, { Count }] of [
      cluster.at(Counter, follower),
      cluster.remote(Counter, follower)
    ].entries()) {
      yield* cluster.cut({ from: leader, to: follower })
      yield* cluster.drive(cluster.at(Counter, leader).Add({ by: 1 }))
      const first = Stream.runCollect(Stream.take(Count.changes({ unit: 1 }), 1))
      const all = yield* Effect.forkChild(Effect.replicateEffect(first, 20, { concurrency: "unbounded" }))
      yield* cluster.advance(50)
      assert.strictEqual(cluster.stateOf(Counter, follower), before)
      yield* cluster.heal
      assert.deepStrictEqual(new Set((yield* cluster.drive(Fiber.join(all))).flat()), new Set([before + 1]))
    }
  })
)

it.effect("subscriptions share a read, but not one that began before them, and fail if theirs does", () =>
  Effect.gen(function* () {
    const reads = yield* Queue.unbounded<void, NoLeader>()
    const afterBarrier = FirstAnswers.make(Queue.take(reads), yield* FiberSet.makeRuntime())
    const open = () => afterBarrier({ next: () => 1, close: constVoid }, constVoid)
    const early = open()
    yield* Effect.yieldNow
    const late = Array.from({ length: 5000 }, open)
    yield* Effect.andThen(Queue.offer(reads, undefined), TestClock.adjust(1))
    assert.deepStrictEqual([early.next(), late[0]!.next()], [1, undefined])
    yield* Effect.andThen(Queue.offer(reads, undefined), TestClock.adjust(1))
    assert.isTrue(late.every(({ next }) => next() === 1))
    const failing = open()
    yield* Effect.andThen(Queue.fail(reads, new NoLeader({ waitedMillis: 1 })), TestClock.adjust(1))
    assert.throws(failing.next, "No leader")
  })
)
