import { Context, Effect, Exit, Layer, Scope } from "effect"
import { TestClock } from "effect/testing"
import { RaftNode, RaftStorage, RaftTransport } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { SeatsV0 } from "./SeatsV0.ts"

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }
const memory = Layer.merge(RaftTransport.layerMemory, RaftStorage.layerMemory)

const start = Effect.fn(function* (nodeId: string) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const services = yield* Layer.buildWithScope(SeatsV0.layer({ nodeId, members }), scope)
  return {
    seats: Context.get(services, SeatsV0),
    status: Context.get(services, RaftNode.RaftNode).status,
    crash: Scope.close(scope, Exit.die("crash"))
  }
})

it.effect("the other two nodes continue after the leader has crashed", () =>
  Effect.gen(function* () {
    const [n1, n2, n3] = yield* Effect.all([start("n1"), start("n2"), start("n3")])
    yield* n2.seats.Hold({ id: "a1", user: "ann" })
    assert.strictEqual((yield* n2.status).leader, "n1") // in a new cluster, the first id leads

    yield* n1.crash
    yield* TestClock.adjust("2 seconds") // time for an election

    yield* n2.seats.Buy({ id: "a1", user: "ann" })
    assert.deepInclude(yield* n3.seats.Get({ id: "a1" }), { isSold: true })
  }).pipe(Effect.scoped, Effect.provide(memory))
)
