/**
 * Effect's persisted queues in processes that run a node, and in others that are clients, in virtual time.
 */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"

const stores = PersistedQueue.layer.pipe(Layer.provide(RaftPersistedQueue.layer))

type Services = Layer.Success<typeof stores>

const start = Effect.fnUntraced(function* (seed: string) {
  const cluster = yield* TestCluster.make(ClusterMachine, { size: 3, seed })
  // Closing a process takes time, which passes only if the test advances it.
  const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
    Effect.ignore(cluster.drive(Scope.close(opened, Exit.void), { within: "1 minute" }))
  )
  const networks: Array<MemoryClientTransport.MemoryClientTransport> = []
  const connect = (network: MemoryClientTransport.MemoryClientTransport, nodeId: NodeId) =>
    network.listen(nodeId, cluster.node(nodeId)["~clientService"])

  /** The stores in a process that reaches the state machine in this way. */
  const servicesOf = (access: Layer.Layer<ClusterMachine, unknown>) =>
    Layer.buildWithScope(Layer.fresh(Layer.provide(stores, access)), scope)

  /** The process that runs a node. */
  const atNode = (nodeId: NodeId) => servicesOf(Layer.effect(ClusterMachine, cluster.connect(nodeId)))

  /** Another process, with its own connections to the nodes. */
  const addProcess = Effect.gen(function* () {
    const network = yield* MemoryClientTransport.make
    networks.push(network)
    const links = yield* Scope.fork(scope)
    yield* Effect.forEach(cluster.nodeIds, (id) => connect(network, id)).pipe(Scope.provide(links))
    const services = yield* servicesOf(
      ClusterMachine.layerClient({ endpoints: cluster.nodeIds, clusterName: "test" }).pipe(
        Layer.provide(Layer.succeed(RaftClientTransport, network.transport))
      )
    )
    const queue = yield* PersistedQueue.make({ name: "jobs", schema: Schema.Int }).pipe(
      Effect.provide(services)
    )
    return {
      services,
      queue,
      cutOff: Scope.close(links, Exit.void),
      reconnect: Effect.forEach(cluster.nodeIds, (id) => connect(network, id), { discard: true })
    }
  })

  /** Crashes a node and starts it again. */
  const restart = (nodeId: NodeId) =>
    Effect.andThen(
      cluster.restart(nodeId),
      Effect.forEach(
        networks,
        (network) =>
          Effect.andThen(
            Effect.sync(() => network.cut(nodeId)),
            connect(network, nodeId)
          ),
        { discard: true }
      )
    )
  return { ...cluster, addProcess, atNode, restart, scope }
})

it.effect("elements of a queue are processed once while each node is restarted", () =>
  Effect.gen(function* () {
    const cluster = yield* start("1")
    const [producer, ...workers] = yield* Effect.replicateEffect(cluster.addProcess, 3)
    const done: Array<number> = []
    for (const { queue } of workers)
      yield* queue
        .take((value) =>
          Effect.delay(
            Effect.sync(() => done.push(value)),
            "50 millis"
          )
        )
        .pipe(Effect.forever, Effect.forkIn(cluster.scope))
    const values = Array.from({ length: 60 }, (_, i) => i)
    const offering = yield* Effect.forkChild(
      Effect.forEach(values, (value) => Effect.delay(producer!.queue.offer(value), "50 millis"))
    )
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.advance("1 second")
      yield* cluster.restart(nodeId)
    }
    yield* cluster.drive(Fiber.join(offering), { within: "1 minute" })
    yield* cluster.until("all elements are processed", () => done.length >= values.length)
    yield* cluster.advance("1 minute")
    assert.deepStrictEqual(
      done.toSorted((a, b) => a - b),
      values
    )
  })
)

it.effect("another process gets the element of one that is cut off, whose result is then ignored", () =>
  Effect.gen(function* () {
    const cluster = yield* start("2")
    const [first, second] = yield* Effect.replicateEffect(cluster.addProcess, 2)
    const seen: Array<string> = []
    const end = yield* Deferred.make<void>()
    yield* cluster.drive(first!.queue.offer(1))
    const work =
      (name: string) =>
      (_: number, { attempts }: { readonly attempts: number }) =>
        Effect.andThen(
          Effect.sync(() => seen.push(`${name} ${attempts}`)),
          Deferred.await(end)
        )
    yield* Effect.forkIn(first!.queue.take(work("first")), cluster.scope)
    yield* cluster.advance("1 second")
    yield* Effect.forkIn(second!.queue.take(work("second")), cluster.scope)
    // The first process renews its claim.
    yield* cluster.advance("2 minutes")
    assert.deepStrictEqual(seen, ["first 1"])
    yield* first!.cutOff
    yield* cluster.advance("1 minute")
    assert.deepStrictEqual(seen, ["first 1", "second 2"])
    yield* first!.reconnect
    yield* Deferred.succeed(end, undefined)
    yield* cluster.advance("1 minute")
    const left = yield* cluster.read((state) => Array.from(state.queues.records(), ({ _tag }) => _tag))
    assert.notInclude(left, "QueueElement")
    assert.deepStrictEqual(seen, ["first 1", "second 2"])
  })
)

it.effect("a process that runs a node and one that is a client have the same data", () =>
  Effect.gen(function* () {
    const cluster = yield* start("3")
    const node = yield* cluster.atNode(cluster.nodeIds[1]!)
    const { services: client } = yield* cluster.addProcess
    const at = <A, E>(services: Context.Context<Services>, program: Effect.Effect<A, E, Services>) =>
      cluster.drive(Effect.provideContext(program, services), { within: "1 minute" })

    const queue = PersistedQueue.make({ name: "a", schema: Schema.Int })
    const taking = yield* Effect.forkIn(
      Effect.provideContext(
        Effect.flatMap(queue, ({ take }) => take(Effect.succeed)),
        node
      ),
      cluster.scope
    )
    yield* cluster.advance("10 seconds")
    yield* at(
      client,
      Effect.flatMap(queue, ({ offer }) => offer(7))
    )
    assert.strictEqual(yield* cluster.drive(Fiber.join(taking)), 7)
  })
)
