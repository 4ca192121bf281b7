/**
 * Tests what the subscribers of a live query (a query's `changes`) share: its runs, its encoded answer, and
 * the linearizable read that precedes their first answer.
 *
 * Most tests run real nodes on virtual time. `sql/live-queries.slow.test.ts` in `@effect-raft/sqlite` has the
 * property test, for both in-memory and SQL state.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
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

/** How often the handler of `Count` has run since `start`. */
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
    /**
     * The total in whole units. With a unit above 1, the state can change while the answer stays the same.
     */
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
/** A second state machine on the same node, whose commands leave the state of `Counter` as it is. */
class Other extends StateMachine.Service<Other>()("test/Other", definition) {}

interface FollowOptions {
  /** The payload of `Count`. */
  readonly unit: number
  /** What a subscriber waits for after each answer. By default it does not wait. */
  readonly consume?: Effect.Effect<void>
}

/** Reads a stream until the scope closes, and runs `consume` after each item. Returns a growing list. */
const collectInBackground = <E>(answers: Stream.Stream<number, E>, consume: Effect.Effect<void>) => {
  const seen: Array<number> = []
  const record = (answer: number) =>
    Effect.suspend(() => {
      seen.push(answer)
      return consume
    })
  return Stream.runForEach(answers, record).pipe(Effect.forkScoped, Effect.as(seen))
}

/** Starts a single node with both state machines. */
const start = Effect.gen(function* () {
  const cluster = yield* RaftTest.make([Counter, Other], { size: 1 })
  const letSubscribersReact = cluster.advance("10 millis")
  /** Applies a command, and gives the subscribers time to react. */
  const add = (by: number, machine: typeof Counter | typeof Other = Counter) =>
    Effect.andThen(cluster.client(machine).Add({ by }), letSubscribersReact)
  // The first command waits until the node is ready.
  yield* add(0)
  /**
   * Subscribes to `Count` twice, in the node's process and as a remote client. Returns a growing list of
   * answers for each of the two.
   */
  const followTwice = Effect.fnUntraced(function* ({ consume = Effect.void, unit }: FollowOptions) {
    const local = yield* collectInBackground(cluster.at(Counter, "n1").Count.changes({ unit }), consume)
    const remote = yield* collectInBackground(cluster.remote(Counter, "n1").Count.changes({ unit }), consume)
    yield* letSubscribersReact
    return [local, remote]
  })
  runs = 0
  return { add, followTwice, letSubscribersReact }
})

describe("the subscribers of one query", () => {
  it.effect(
    "a query runs once for all subscribers, only after its state has changed, and not after they left",
    () =>
      Effect.gen(function* () {
        const { add, followTwice } = yield* start
        yield* Effect.scoped(
          Effect.gen(function* () {
            // Four subscribers share the first run. Commands that leave the state as it is cause no other.
            const seen = [...(yield* followTwice({ unit: 2 })), ...(yield* followTwice({ unit: 2 }))]
            yield* add(0)
            yield* add(1, Other)
            assert.strictEqual(runs, 1)

            // Each change causes one run, but only the second changes the answer, which is in units of 2.
            yield* add(1)
            yield* add(1)
            assert.strictEqual(runs, 3)
            for (const answers of seen) assert.deepStrictEqual(answers, [0, 1])
          })
        )

        // All have left. The answer is still current, so a run for new subscribers shows that the node has
        // dropped it.
        yield* Effect.scoped(followTwice({ unit: 2 }))
        assert.strictEqual(runs, 4)

        // Those have left too, so a change causes no run.
        yield* add(1)
        assert.strictEqual(runs, 4)
      })
  )

  it.effect("a slow subscriber gets the latest answer, and the others get each one meanwhile", () =>
    Effect.gen(function* () {
      const { add, followTwice, letSubscribersReact } = yield* start
      const mayContinue = yield* Latch.make()
      const slow = yield* followTwice({ unit: 1, consume: mayContinue.await })
      const fast = yield* followTwice({ unit: 1 })
      yield* Effect.replicateEffect(add(1), 3)
      for (const answers of fast) assert.deepStrictEqual(answers, [0, 1, 2, 3])
      yield* mayContinue.open
      yield* letSubscribersReact
      for (const answers of slow) assert.deepStrictEqual(answers, [0, 3])
    })
  )

  it("an answer is encoded once for all remote subscribers", () => {
    const { machine } = Counter.internals
    // The state machine's state without a node around it.
    const instance = standalone(machine)
    const count = { _tag: "Count", unit: 1 }
    const query = machine.query.encode(count)
    const request = RemoteStreams.request.encode({ _tag: "Answers", query })
    const item = instance.subscribe(request, constVoid).next()
    assert.isDefined(item)
    // A second subscriber gets the very same array, and not just equal bytes.
    assert.strictEqual(instance.subscribe(request, constVoid).next(), item)
  })
})

describe("the linearizable read before a first answer", () => {
  it.effect("the first answers at a follower that is behind include an acknowledged write", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Counter)
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((id) => id !== leader)!
      const clients = [cluster.at(Counter, follower), cluster.remote(Counter, follower)]
      // Each round adds 1, so its index is also the total before it.
      for (const [totalBefore, { Count }] of clients.entries()) {
        // The follower misses a write.
        yield* cluster.cut({ from: leader, to: follower })
        yield* cluster.drive(cluster.at(Counter, leader).Add({ by: 1 }))

        // Twenty subscribers arrive while it is still behind.
        const takeFirstAnswer = Stream.runCollect(Stream.take(Count.changes({ unit: 1 }), 1))
        const subscribers = yield* Effect.forkChild(
          Effect.replicateEffect(takeFirstAnswer, 20, { concurrency: "unbounded" })
        )
        yield* cluster.advance("50 millis")
        assert.strictEqual(cluster.stateOf(Counter, follower), totalBefore)

        yield* cluster.heal
        const firstAnswers = (yield* cluster.drive(Fiber.join(subscribers))).flat()
        assert.deepStrictEqual(new Set(firstAnswers), new Set([totalBefore + 1]))
      }
    })
  )

  it.effect(
    "subscriptions that arrive during a linearizable read share the next one, and fail if their read fails",
    () =>
      Effect.gen(function* () {
        // There is no node here. `afterBarrier` holds a subscription back until a linearizable read is done.
        // A read lasts until the test puts its result into this queue.
        const readResults = yield* Queue.unbounded<void, NoLeader>()
        const afterBarrier = FirstAnswers.make(Queue.take(readResults), yield* FiberSet.makeRuntime())
        const completeRead = Effect.andThen(Queue.offer(readResults, undefined), TestClock.adjust(1))
        // A subscription's `next` returns `undefined` until its read has succeeded, and then `answer`.
        const answer = 1
        const subscribe = () => afterBarrier({ next: () => answer, close: constVoid }, constVoid)

        // The first read begins for `early`, so it does not count for the subscriptions that arrive during
        // it.
        const early = subscribe()
        yield* Effect.yieldNow
        const late = Array.from({ length: 5000 }, subscribe)
        yield* completeRead
        assert.strictEqual(early.next(), answer)
        assert.isUndefined(late[0]!.next())

        // One more read is enough for all of them.
        yield* completeRead
        assert.isTrue(late.every(({ next }) => next() === answer))

        // The third read fails.
        const failing = subscribe()
        yield* Effect.andThen(Queue.fail(readResults, new NoLeader({ waitedMillis: 1 })), TestClock.adjust(1))
        assert.throws(failing.next, "No leader")
      })
  )
})
