/** A cluster in memory in which every node accepts clients, and its clients, in virtual time. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import type { ClientOptions } from "../../src/RaftConfig.ts"
import type { StartError } from "../../src/RaftNode.ts"
import type { Class } from "../../src/StateMachine.ts"
import * as RemoteChannel from "../../src/internal/service/client/RemoteChannel.ts"
import { RaftClientTransport } from "../../src/RaftClientTransport.ts"
import type { InvalidOptions } from "../../src/RaftConfig.ts"
import type { Internals } from "../../src/internal/service/layers/MachineLayers.ts"
import { clientAttribute } from "../../src/internal/service/server/ClientService.ts"
import * as MemoryClientTransport from "../../src/internal/service/ports/MemoryClientTransport.ts"
import type { NodeId } from "../../src/internal/raft/model/NodeId.ts"
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import type * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { type ClusterOptions, clusterTestOf } from "../../../../tests/support/ClusterTest.ts"
import { Tally } from "./Tally.ts"

export type TallyCluster = TestCluster.ClusterOf<typeof Tally>

/** The methods of a remote client without a session, and the channel below them. */
export type Client<Methods = Tally["Service"]> = Methods & { readonly channel: RemoteChannel.RemoteChannel }

export const makeClient = <Methods>(
  { internals }: { readonly internals: Internals<Methods> },
  options: ClientOptions
) =>
  Effect.map(RemoteChannel.make(internals.machine.name, options), (channel): Client<Methods> => ({
    ...internals.makeMethods(channel),
    channel
  }))

/** Remote access to the nodes of a cluster. */
export interface RemoteAccess<Methods = Tally["Service"]> {
  readonly clientNetwork: MemoryClientTransport.MemoryClientTransport
  /** A client that knows all nodes, or those given. */
  readonly client: (
    options?: Partial<ClientOptions>
  ) => Effect.Effect<Client<Methods>, InvalidOptions, Scope.Scope>
  /** Closes the node to clients, but not to its peers. */
  readonly close: (nodeId: NodeId) => Effect.Effect<void>
  /** Crashes the node and closes its client connections. */
  readonly kill: (nodeId: NodeId) => Effect.Effect<void>
  readonly start: (nodeId: NodeId) => Effect.Effect<void, StartError>
}

/** 200 calls, two milliseconds apart, during which the leader crashes. Returns the outcome of each. */
export const whileLeaderCrashes = <A, E>(
  cluster: TallyCluster,
  remote: RemoteAccess,
  call: (command: string) => Effect.Effect<A, E>
) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const calls = yield* Effect.forEach(
      Array.from({ length: 200 }, (_, i) => `${i}`),
      (command, i) =>
        Effect.forkChild(Effect.delay(Effect.result(call(command)), i * 2), { startImmediately: true })
    )
    yield* cluster.advance(150)
    yield* remote.kill(leader)
    return yield* cluster.drive(
      Effect.forEach(calls, (fiber) => Fiber.join(fiber)),
      { within: "60 seconds" }
    )
  })

export const addressOf = (nodeId: NodeId) => `clients-${nodeId}`

/** Tests on clusters of a machine whose nodes all accept clients. */
export const clientTestOf =
  <Self, Name extends string, State, Command, Methods>(machine: Class<Self, Name, State, Command, Methods>) =>
  <E>(
    name: string,
    options: ClusterOptions,
    body: (
      cluster: TestCluster.Cluster<State, Command, Methods>,
      remote: RemoteAccess<Methods>
    ) => Effect.Effect<void, E, Scope.Scope>
  ): void =>
    clusterTestOf(machine)(
      name,
      { ...options, attributesOf: (nodeId) => ({ [clientAttribute]: addressOf(nodeId) }) },
      (cluster) => Effect.flatMap(remoteAccessTo(machine, cluster), (remote) => body(cluster, remote))
    )

/** A test on a cluster of tallies. */
export const clientTest = clientTestOf(Tally)

export const remoteAccessTo = <Methods>(
  machine: { readonly internals: Internals<Methods> },
  cluster: Nodes
): Effect.Effect<RemoteAccess<Methods>, never, Scope.Scope> =>
  Effect.gen(function* () {
    const clientNetwork = yield* MemoryClientTransport.make
    const scope = yield* Effect.scope
    const open = new Map<NodeId, Scope.Closeable>()

    const listen = Effect.fnUntraced(function* (nodeId: NodeId) {
      const listener = yield* Scope.fork(scope)
      open.set(nodeId, listener)
      yield* Scope.provide(
        clientNetwork.listen(addressOf(nodeId), cluster.local(nodeId).clientService),
        listener
      )
    })
    const stopListening = (nodeId: NodeId) => {
      const listener = open.get(nodeId)
      return listener === undefined ? Effect.void : Scope.close(listener, Exit.void)
    }

    for (const nodeId of cluster.nodeIds) if (cluster.isUp(nodeId)) yield* listen(nodeId)
    return {
      clientNetwork,
      client: (options) =>
        makeClient(machine, {
          endpoints: cluster.nodeIds.map(addressOf),
          clusterName: "test",
          ...options
        }).pipe(Effect.provideService(RaftClientTransport, clientNetwork.transport)),
      close: stopListening,
      kill: (nodeId) => Effect.andThen(stopListening(nodeId), cluster.kill(nodeId)),
      start: (nodeId) => Effect.andThen(cluster.start(nodeId), listen(nodeId))
    }
  })
