/**
 * `RaftPersistedQueue` on a cluster of three nodes, while nodes restart and clients lose their connections.
 * Each "process" is a separate instance of the queue's layers, which is either a remote client or sits on a
 * node. Everything runs in memory and in virtual time, which passes only in the cluster's `advance`, `until`
 * and `drive`. The last of these runs an Effect, and advances the time until it has ended.
 *
 * A process that takes an element holds a _claim_ on it, which expires after 30 seconds unless it is renewed.
 */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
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

const queueLayer = PersistedQueue.layer.pipe(Layer.provide(RaftPersistedQueue.layer))

/** Starts the cluster, and adds to it the means to start processes that use the queues. */
const startCluster = Effect.fnUntraced(function* (seed: string) {
  const cluster = yield* TestCluster.make(ClusterMachine, { size: 3, seed })
  // The Scope of all processes. Closing them takes virtual time, so the cluster has to drive that.
  const scope = yield* Effect.acquireRelease(Scope.make(), (opened) =>
    Effect.ignore(cluster.drive(Scope.close(opened, Exit.void), { within: "1 minute" }))
  )
  /** Each client has a network of its own, so that it can be cut off alone. */
  const networks: Array<MemoryClientTransport.MemoryClientTransport> = []
  /** Makes the current process of a node reachable in a client's network. */
  const connect = (network: MemoryClientTransport.MemoryClientTransport, nodeId: NodeId) =>
    network.listen(nodeId, cluster.node(nodeId)["~clientService"])

  /** Builds the queue services of a new process, which reaches the state machine through `access`. */
  const servicesOf = (access: Layer.Layer<ClusterMachine, unknown>) =>
    Layer.buildWithScope(Layer.fresh(Layer.provide(queueLayer, access)), scope)

  /** Starts a process that calls the state machine directly on this node. */
  const startAtNode = (nodeId: NodeId) => servicesOf(Layer.effect(ClusterMachine, cluster.connect(nodeId)))

  /** Starts a process that is a remote client of all nodes, and opens the queue "jobs" in it. */
  const startClient = Effect.gen(function* () {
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

  /** Crashes a node and starts it again. The clients lose their connections to it, and can open new ones. */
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
  return { ...cluster, startClient, startAtNode, restart, scope }
})

it.effect("each element is processed exactly once while the nodes are restarted one after the other", () =>
  Effect.gen(function* () {
    const cluster = yield* startCluster("1")
    const [producer, ...workers] = yield* Effect.replicateEffect(cluster.startClient, 3)

    // Two workers take elements, and need 50 ms for each.
    const processed: Array<number> = []
    for (const { queue } of workers)
      yield* queue
        .take((value) =>
          Effect.delay(
            Effect.sync(() => processed.push(value)),
            "50 millis"
          )
        )
        .pipe(Effect.forever, Effect.forkIn(cluster.scope))

    // The offers take at least three seconds, so they overlap with the restarts, which are a second apart.
    const values = Array.from({ length: 60 }, (_, i) => i)
    const offering = yield* Effect.forkChild(
      Effect.forEach(values, (value) => Effect.delay(producer!.queue.offer(value), "50 millis"))
    )
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.advance("1 second")
      yield* cluster.restart(nodeId)
    }

    yield* cluster.drive(Fiber.join(offering), { within: "1 minute" })
    yield* cluster.until("all elements are processed", () => processed.length >= values.length)
    // Wait until any lost claim would have expired, and its element would have been delivered again.
    yield* cluster.advance("1 minute")
    assert.deepStrictEqual(
      processed.toSorted((a, b) => a - b),
      values
    )
  })
)

it.effect(
  "the element of a client that is cut off goes to another client, and the first one's late result is ignored",
  () =>
    Effect.gen(function* () {
      const cluster = yield* startCluster("2")
      const [first, second] = yield* Effect.replicateEffect(cluster.startClient, 2)
      const deliveries: Array<string> = []
      const firstMayEnd = yield* Deferred.make<void>()
      const secondMayEnd = yield* Deferred.make<void>()
      /** A handler that records the delivery, and then works until the test lets it end. */
      const workUntil =
        (mayEnd: Deferred.Deferred<void>, name: string) =>
        (_: number, { attempts }: { readonly attempts: number }) =>
          Effect.andThen(
            Effect.sync(() => deliveries.push(`${name} client, attempt ${attempts}`)),
            Deferred.await(mayEnd)
          )
      const readRecordTags = () =>
        cluster.read((state) => Array.from(state.queues.records(), ({ _tag }) => _tag))

      // The first client gets the only element, and keeps it for as long as it can renew its claim.
      yield* cluster.drive(first!.queue.offer(1))
      yield* Effect.forkIn(first!.queue.take(workUntil(firstMayEnd, "first")), cluster.scope)
      yield* cluster.advance("1 second")
      yield* Effect.forkIn(second!.queue.take(workUntil(secondMayEnd, "second")), cluster.scope)
      yield* cluster.advance("2 minutes")
      assert.deepStrictEqual(deliveries, ["first client, attempt 1"])

      // It is cut off, and its claim expires.
      yield* first!.cutOff
      yield* cluster.advance("1 minute")
      assert.deepStrictEqual(deliveries, ["first client, attempt 1", "second client, attempt 2"])

      // It comes back and reports success. If that counted, the element would be deleted.
      yield* first!.reconnect
      yield* Deferred.succeed(firstMayEnd, undefined)
      yield* cluster.advance("1 minute")
      assert.include(yield* readRecordTags(), "QueueElement")

      // The success of the second client counts.
      yield* Deferred.succeed(secondMayEnd, undefined)
      yield* cluster.advance("1 minute")
      assert.notInclude(yield* readRecordTags(), "QueueElement")
      assert.deepStrictEqual(deliveries, ["first client, attempt 1", "second client, attempt 2"])
    })
)

it.effect("a fiber that waits on a node gets the element that a remote client offers", () =>
  Effect.gen(function* () {
    const cluster = yield* startCluster("3")
    const nodeServices = yield* cluster.startAtNode(cluster.nodeIds[1]!)
    const { services: clientServices } = yield* cluster.startClient
    const openQueue = PersistedQueue.make({ name: "a", schema: Schema.Int })

    const takeOne = Effect.flatMap(openQueue, ({ take }) => take(Effect.succeed))
    const taking = yield* Effect.forkIn(Effect.provideContext(takeOne, nodeServices), cluster.scope)
    yield* cluster.advance("10 seconds")

    const offerSeven = Effect.flatMap(openQueue, ({ offer }) => offer(7))
    yield* cluster.drive(Effect.provideContext(offerSeven, clientServices), { within: "1 minute" })
    assert.strictEqual(yield* cluster.drive(Fiber.join(taking)), 7)
  })
)
