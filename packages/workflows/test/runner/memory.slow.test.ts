/** `RaftRunner.layerMemory`: runners inside the nodes of a test cluster. */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Entity from "effect/cluster/Entity"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Tracer from "effect/Tracer"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"

/** Its requests are not persisted, so they reach another runner only through a connection. */
const Host = Entity.make("Host", [Rpc.make("Where", { success: Schema.String })])

const hosts = Host.toLayer(RaftNode.useSync(({ nodeId }) => ({ Where: () => Effect.succeed(nodeId) }))).pipe(
  Layer.provideMerge(RaftRunner.layerMemory)
)

const numbers = Array.from({ length: 30 }, (_, number) => number)

const findHosts = Effect.gen(function* () {
  const client = yield* Host.client
  const found = yield* Effect.forEach(numbers, (id) => client(`${id}`).Where(), { concurrency: "unbounded" })
  return Array.from(new Set(found)).toSorted()
})

it.effect("runners reach each other, also after a restart, and not those of another cluster", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(ClusterMachine, { app: hosts })
    const other = yield* RaftTest.make(ClusterMachine, { app: hosts, seed: "2" })
    const reached = Effect.andThen(
      cluster.advance("5 seconds"),
      cluster.drive(Effect.provide(findHosts, cluster.app("n1")))
    )
    yield* other.kill("n2")
    assert.deepEqual(yield* reached, ["n1", "n2", "n3"])
    yield* cluster.kill("n2")
    assert.deepEqual(yield* reached, ["n1", "n3"])
    yield* cluster.start("n2")
    assert.deepEqual(yield* reached, ["n1", "n2", "n3"])
    yield* cluster.stop("n3")
    assert.deepEqual(yield* reached, ["n1", "n2"])
  })
)

const Wait = Workflow.make("Wait", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })

it.effect.each(["leader", "follower"])("the workflows of a killed %s resume within two seconds", (role) =>
  Effect.gen(function* () {
    const places = new Map<number, string>()
    const app = Wait.toLayer(({ id }) =>
      Effect.andThen(
        RaftNode.useSync(({ nodeId }) => places.set(id, nodeId)),
        Effect.never
      )
    ).pipe(Layer.provideMerge(RaftRunner.layerMemory))
    const cluster = yield* RaftTest.make(ClusterMachine, { app })
    const leader = yield* cluster.awaitLeader()
    const victim = role === "leader" ? leader : cluster.nodeIds.find((id) => id !== leader)!
    yield* cluster.advance("5 seconds")
    const start = Effect.forEach(numbers, (id) => Wait.execute({ id }, { discard: true }))
    yield* cluster.drive(Effect.provide(start, cluster.app(leader)))
    yield* cluster.until("all have started", () => places.size === numbers.length)
    const hasWork = () => Array.from(places.values()).includes(victim)
    assert.isTrue(hasWork())
    yield* cluster.kill(victim)
    yield* cluster.until("all have moved", () => !hasWork(), { within: "2 seconds" })
  })
)

it.effect("an idle cluster makes no root spans, and a traced request has the spans of its storage", () => {
  const roots: Array<string> = []
  const children: Array<string> = []
  const tracer = Tracer.make({
    span: (options) => {
      ;(options.parent._tag === "None" ? roots : children).push(options.name)
      return new Tracer.NativeSpan(options)
    }
  })
  return Effect.gen(function* () {
    const app = Layer.provideMerge(
      Wait.toLayer(() => Effect.void),
      hosts
    )
    const cluster = yield* RaftTest.make(ClusterMachine, { app })
    yield* cluster.advance("70 seconds")
    assert.deepEqual(Array.from(new Set(roots)), [])
    const request = Effect.withSpan(Wait.execute({ id: 1 }, { discard: true }), "request")
    yield* cluster.drive(Effect.provide(request, cluster.app("n1")))
    assert.match(children.join(), /SaveRequest/)
  }).pipe(Effect.withTracer(tracer))
})
