/**
 * A cluster of three nodes that run the key-value store, and `Kv` services through which a test can use it.
 *
 * The nodes and the clients run the real code. The network and the disks are in memory, and the time is
 * virtual (see `TestCluster`). So a call that must wait for the cluster completes only while the test
 * advances the time, usually with `drive`.
 */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import type { ClientOptions } from "@effect-raft/core/RaftConfig"
import * as MemoryClientTransport from "@effect-raft/core/internal/service/ports/MemoryClientTransport"
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { Kv } from "../../src/Kv.ts"
import { KvMachine } from "../../src/KvMachine.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

/**
 * Starts the cluster. It returns the `TestCluster`, with `propose` (see `KvFixture.withPropose`) and the
 * additions that are described below.
 *
 * `historyBytes` limits the memory of each node's change history, from which watches are served. `config` has
 * the settings of the nodes, and `clusterOptions` any other options of the `TestCluster`.
 */
export const make = Effect.fnUntraced(function* (
  seed: string,
  historyBytes?: number,
  config: TestCluster.Options["config"] = {},
  clusterOptions: Partial<TestCluster.Options> = {}
) {
  const machine = historyBytes === undefined ? KvMachine : KvMachine.withHistory(historyBytes)
  const cluster = yield* TestCluster.make(machine, { size: 3, seed, config, ...clusterOptions })
  const clientNetwork = yield* MemoryClientTransport.make
  const scope = yield* Effect.scope
  /** For each node, the scope that keeps it available to remote clients. */
  const listeners = new Map<NodeId, Scope.Closeable>()

  /** Lets remote clients connect to a running node. The node's id serves as its address. */
  const listen = Effect.fnUntraced(function* (nodeId: NodeId) {
    const listener = yield* Scope.fork(scope)
    listeners.set(nodeId, listener)
    yield* Scope.provide(clientNetwork.listen(nodeId, cluster.node(nodeId)["~clientService"]), listener)
  })
  const stopListening = (nodeId: NodeId) => Scope.close(listeners.get(nodeId)!, Exit.void)

  const makeClientWith = (
    options: Partial<ClientOptions>,
    mapTransport = (transport: RaftClientTransport["Service"]) => transport
  ) =>
    Layer.build(
      Kv.layer.pipe(
        Layer.provide(
          KvMachine.layerClient({
            endpoints: cluster.nodeIds,
            clusterName: "test",
            exactlyOnce: false,
            ...options
          })
        ),
        Layer.provide(Layer.succeed(RaftClientTransport, mapTransport(clientNetwork.transport))),
        Layer.fresh
      )
    ).pipe(Effect.map(Context.get(Kv)))

  yield* Effect.forEach(cluster.nodeIds, listen, { discard: true })
  return {
    ...Fixture.withPropose(cluster),
    /** Breaks the connections of remote clients to a node. */
    cut: clientNetwork.cut,
    /** Crashes a node, and breaks its connections. */
    kill: (nodeId: NodeId) => Effect.andThen(stopListening(nodeId), cluster.kill(nodeId)),
    /** Restarts a stopped node, and lets remote clients connect to it again. */
    start: (nodeId: NodeId) => Effect.andThen(cluster.start(nodeId), listen(nodeId)),
    /** Creates a new remote client each time it is run. The client knows all nodes, and uses no session. */
    makeClient: makeClientWith({}),
    /** Like `makeClient`, but with other options. `mapTransport` can observe or redirect its connections. */
    makeClientWith,
    /** The `Kv` of an application in a node's own process. It uses only that node. */
    kvAt: (nodeId: NodeId) =>
      Layer.build(Kv.layer.pipe(Layer.provide(Fixture.layerOn(cluster, nodeId)), Layer.fresh)).pipe(
        Effect.map(Context.get(Kv))
      )
  }
})
