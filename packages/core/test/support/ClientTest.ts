/**
 * Sets up tests of remote clients. The nodes and the clients are real, but they run in one process and on
 * virtual time, and their networks and disks are in memory. Most tests need only `clientTest`.
 */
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

/** A remote client of a state machine. It dials with the `RaftClientTransport` in the context. */
export const makeClient = <Methods>(
  { internals }: { readonly internals: Internals<Methods> },
  options: ClientOptions
) =>
  Effect.map(RemoteChannel.make(internals.machine.name, options), (channel): Client<Methods> => ({
    ...internals.makeMethods(channel),
    channel
  }))

/**
 * Creates remote clients of a cluster, and controls which nodes they can reach. Use its `kill` and `start`
 * instead of the cluster's, which do not close or open a node's listener for clients.
 */
export interface RemoteAccess<Methods = Tally["Service"]> {
  /** The network between the clients and the nodes. The nodes talk to each other over `cluster.network`. */
  readonly clientNetwork: MemoryClientTransport.MemoryClientTransport
  /** A new client. It knows the addresses of all nodes, unless `options` has other `endpoints`. */
  readonly client: (
    options?: Partial<ClientOptions>
  ) => Effect.Effect<Client<Methods>, InvalidOptions, Scope.Scope>
  /** Closes the node to clients, but not to its peers. */
  readonly close: (nodeId: NodeId) => Effect.Effect<void>
  /** Crashes the node and closes its client connections. */
  readonly kill: (nodeId: NodeId) => Effect.Effect<void>
  /** Starts a node that is down, and lets it accept clients again. */
  readonly start: (nodeId: NodeId) => Effect.Effect<void, StartError>
}

/**
 * Makes 200 calls, two milliseconds apart, and crashes the leader after 150 ms. The calls get the texts "0"
 * to "199". Returns the `Result` of each call, in that order.
 */
export const whileLeaderCrashes = <A, E>(
  cluster: TallyCluster,
  remote: RemoteAccess,
  call: (text: string) => Effect.Effect<A, E>
) =>
  Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    const texts = Array.from({ length: 200 }, (_, at) => `${at}`)
    const calls = yield* Effect.forEach(texts, (text, at) => {
      const delayedCall = Effect.delay(Effect.result(call(text)), at * 2)
      return Effect.forkChild(delayedCall, { startImmediately: true })
    })
    yield* cluster.advance(150)
    yield* remote.kill(leader)
    return yield* cluster.drive(
      Effect.forEach(calls, (fiber) => Fiber.join(fiber)),
      { within: "60 seconds" }
    )
  })

/** The address at which a node accepts clients. */
export const addressOf = (nodeId: NodeId) => `clients-${nodeId}`

/**
 * Returns a function that defines tests, like `it.effect`. Each test gets a new cluster of this state
 * machine, and remote access to it. The test's name is also the seed of its random numbers.
 */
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
      // Each node advertises its address, so that a follower can redirect a client to the leader.
      { ...options, attributesOf: (nodeId) => ({ [clientAttribute]: addressOf(nodeId) }) },
      (cluster) => Effect.flatMap(remoteAccessTo(machine, cluster), (remote) => body(cluster, remote))
    )

/** Defines a test on a cluster whose state machine is `Tally`. */
export const clientTest = clientTestOf(Tally)

/** Lets each node that is up accept clients at `addressOf(nodeId)`, until the Scope closes. */
export const remoteAccessTo = <Methods>(
  machine: { readonly internals: Internals<Methods> },
  cluster: Nodes
): Effect.Effect<RemoteAccess<Methods>, never, Scope.Scope> =>
  Effect.gen(function* () {
    const clientNetwork = yield* MemoryClientTransport.make
    const scope = yield* Effect.scope
    /** The Scope of each node's latest listener. Closing it ends the node's connections to clients. */
    const listeners = new Map<NodeId, Scope.Closeable>()

    const listen = Effect.fnUntraced(function* (nodeId: NodeId) {
      const listener = yield* Scope.fork(scope)
      listeners.set(nodeId, listener)
      yield* Scope.provide(
        clientNetwork.listen(addressOf(nodeId), cluster.local(nodeId).clientService),
        listener
      )
    })
    const stopListening = (nodeId: NodeId) => {
      const listener = listeners.get(nodeId)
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
