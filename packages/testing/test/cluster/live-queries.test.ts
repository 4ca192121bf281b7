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

it.effect("a live query of `client` continues, without a repetition, while each node is killed in turn", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter)
    const counter = cluster.client(Counter)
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

it.effect("it fails in the end if no node comes back", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Counter, { size: 1 })
    const following = yield* Effect.forkChild(Stream.runDrain(cluster.client(Counter).Total.changes()))
    yield* cluster.advance("1 second")
    yield* cluster.kill("n1")
    const error = yield* cluster.drive(Effect.flip(Fiber.join(following)), { within: "11 seconds" })
    assert.strictEqual(error.reason._tag, "NodeStopped")
  })
)
