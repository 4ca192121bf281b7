/** A cluster of the key-value machine in virtual time, with remote clients. */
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

/** Starts three nodes whose history takes at most `historyBytes`. */
export const make = Effect.fnUntraced(function* (
  seed: string,
  historyBytes?: number,
  config: TestCluster.Options["config"] = {},
  more: Partial<TestCluster.Options> = {}
) {
  const machine = historyBytes === undefined ? KvMachine : KvMachine.withHistory(historyBytes)
  const cluster = yield* TestCluster.make(machine, { size: 3, seed, config, ...more })
  const clients = yield* MemoryClientTransport.make
  const scope = yield* Effect.scope
  const listeners = new Map<NodeId, Scope.Closeable>()

  const listen = Effect.fnUntraced(function* (nodeId: NodeId) {
    const listener = yield* Scope.fork(scope)
    listeners.set(nodeId, listener)
    yield* Scope.provide(clients.listen(nodeId, cluster.node(nodeId)["~clientService"]), listener)
  })
  const close = (nodeId: NodeId) => Scope.close(listeners.get(nodeId)!, Exit.void)

  const kvFor = (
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
        Layer.provide(Layer.succeed(RaftClientTransport, mapTransport(clients.transport))),
        Layer.fresh
      )
    ).pipe(Effect.map(Context.get(Kv)))

  yield* Effect.forEach(cluster.nodeIds, listen, { discard: true })
  return {
    ...Fixture.withPropose(cluster),
    /** Breaks the connections of remote clients to a node. */
    cut: clients.cut,
    /** Crashes a node, and breaks its connections. */
    kill: (nodeId: NodeId) => Effect.andThen(close(nodeId), cluster.kill(nodeId)),
    start: (nodeId: NodeId) => Effect.andThen(cluster.start(nodeId), listen(nodeId)),
    /** A remote client. */
    kv: kvFor({}),
    kvFor,
    /** The service of the process that runs a node. */
    kvAt: (nodeId: NodeId) =>
      Layer.build(Kv.layer.pipe(Layer.provide(Fixture.layerOn(cluster, nodeId)), Layer.fresh)).pipe(
        Effect.map(Context.get(Kv))
      )
  }
})
