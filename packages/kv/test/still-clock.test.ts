/** Leases and locks on nodes that are composed by hand end while the `TestClock` stands still. */
import { RaftClientTransport, RaftStorage, RaftTransport } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Context, Deferred, Effect, Exit, Layer, Logger, Scope } from "effect"
import { Kv } from "../src/Kv.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as Lock from "../src/Lock.ts"
import { sample } from "../../../tools/vitest/Scale.ts"

const members = { n1: "n1", n2: "n2", n3: "n3" }
const memory = Layer.mergeAll(
  RaftTransport.layerMemory,
  RaftStorage.layerMemory,
  RaftClientTransport.layerMemory,
  Logger.layer([])
)

/** Starts a node or client that holds a lease and a lock until it closes. */
const start = Effect.fnUntraced(function* <E, R>(machine: Layer.Layer<KvMachine, E, R>) {
  const scope = yield* Scope.fork(yield* Effect.scope)
  const kv = Context.get(
    yield* Layer.buildWithScope(Layer.fresh(Layer.provide(Kv.layer, machine)), scope),
    Kv
  )
  const hold = Effect.fnUntraced(function* (name: string) {
    const isHeld = yield* Deferred.make<void>()
    yield* kv.lease("10 seconds")
    yield* Lock.withLock(name)(() => Effect.andThen(Deferred.succeed(isHeld, undefined), Effect.never)).pipe(
      Effect.provideService(Kv, kv),
      Effect.forkScoped
    )
    yield* Deferred.await(isHeld)
  }, Scope.provide(scope))
  return { kv, hold, close: Scope.close(scope, Exit.void) }
})

const startAll = Effect.gen(function* () {
  const network = yield* Layer.build(memory)
  const layers = Object.keys(members).map((nodeId) =>
    Layer.provide(
      KvMachine.layer({ nodeId, members }),
      RaftClientTransport.layerMemoryServer({ listen: nodeId })
    )
  )
  const all = yield* Effect.forEach(
    [...layers, KvMachine.layerClient({ endpoints: Object.keys(members) })],
    (layer) => start<unknown, Layer.Success<typeof memory>>(layer)
  ).pipe(Effect.provide(network))
  yield* Effect.forEach(all, ({ hold }, at) => hold(`lock ${at}`))
  return all
})

const orders = ["0123", "3210", "1203", "1230", "0213", "2301"].map((order) => Array.from(order, Number))

for (const concurrency of sample([1, 2, 4]))
  it.effect.each(sample(orders).map((order) => ({ order })))(
    `three nodes and a client close in the order $order, ${concurrency} at a time`,
    ({ order }) =>
      Effect.flatMap(startAll, (all) => Effect.forEach(order, (at) => all[at]!.close, { concurrency })),
    60_000
  )

it.effect.each([0, 1, 3])("number %i closes alone, and its leases are revoked", (at) =>
  Effect.gen(function* () {
    const all = yield* startAll
    assert.lengthOf(yield* all[2]!.kv.leases.list, 8)
    yield* all[at]!.close
    assert.lengthOf(yield* all[2]!.kv.leases.list, 6)
  })
)
