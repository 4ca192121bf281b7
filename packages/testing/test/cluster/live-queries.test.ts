/**
 * Tests that a live query of `cluster.client` continues at another node when its node is killed. A _live
 * query_ is a stream that emits a query's answer, and then a new one whenever the state has changed it.
 *
 * The nodes are real. Their network and disks are simulated, and time is virtual.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as RaftTest from "../../src/RaftTest.ts"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (total) => ({ state: total + 1 }) } },
  queries: { Total: { success: Schema.Int, read: (total) => total } }
}) {}

it.effect("a live query of `client` emits each answer once, while each node is killed in turn", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const counter = cluster.client(Counter)
    // There are four answers: the initial total, and one for the `Add` in each of the three rounds.
    const answers = yield* Effect.forkChild(Stream.runCollect(Stream.take(counter.Total.changes(), 4)))
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.advance("2 seconds")
      yield* cluster.kill(nodeId)
      yield* cluster.advance("2 seconds")
      yield* counter.Add()
      yield* cluster.start(nodeId)
    }
    assert.deepEqual(yield* cluster.drive(Fiber.join(answers)), [0, 1, 2, 3])
  })
)

it.effect("a live query of `client` fails with NodeStopped if the only node stays down", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 1 })
    const following = yield* Effect.forkChild(Stream.runDrain(cluster.client(Counter).Total.changes()))
    yield* cluster.advance("1 second")
    yield* cluster.kill("n1")
    // The client tries to subscribe again for about 10 seconds.
    const error = yield* cluster.drive(Effect.flip(Fiber.join(following)), { within: "11 seconds" })
    assert.strictEqual(error.reason._tag, "NodeStopped")
  })
)
