/**
 * The network of `RaftRunner.layerMemory`. It connects the runners of a test (the members of Effect's
 * cluster) with in-memory sockets, over which they speak the same RPC protocol as over TCP.
 *
 * Several test clusters may run at once and use the same addresses. So a runner does not listen under its
 * address, but under its _process name_, which is unique to each start of a runner (see
 * `LocalRunner.senderAt`). To connect to an address, a client looks up the process name in its own cluster's
 * list of runners.
 *
 * These sockets are independent of the test's Raft network, so a partition does not affect them.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as RunnerHealth from "effect/cluster/RunnerHealth"
import { RpcClientProtocol } from "effect/cluster/Runners"
import * as RunnerServer from "effect/cluster/RunnerServer"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as NetAddress from "effect/net/NetAddress"
import * as Queue from "effect/Queue"
import * as RpcClient from "effect/rpc/RpcClient"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import * as Socket from "effect/socket/Socket"
import { SocketServer } from "effect/socket/SocketServer"
import * as Stream from "effect/Stream"
import { ClusterMachine } from "../../ClusterMachine.ts"
import { LocalRunner } from "../storage/LocalRunner.ts"
import type { Probe } from "./DeadRunners.ts"

/** One direction of a connection. It is closed by failing the queue. */
type Pipe = Queue.Queue<Uint8Array | string, Socket.SocketError>

const makePipe: Effect.Effect<Pipe> = Queue.make()

/** One end of a connection. The other end has the same two pipes, swapped. */
interface End {
  readonly incoming: Pipe
  readonly outgoing: Pipe
}

/** The equivalent of a runner's open port. */
interface Listener {
  /** The server's ends of the new connections, until the server takes them. */
  readonly backlog: Queue.Queue<End>
  /** The server's ends of all connections whose handlers have not ended, including those in `backlog`. */
  readonly connections: Set<End>
  /** Opens when the runner has stopped listening. */
  readonly stopped: Latch.Latch
}

/** The listeners of all test clusters, by process name. */
const listeners = new Map<string, Listener>()

/** Effect's sockets use the close codes of WebSockets, in which 1006 means an abnormal closure. */
const closedError = new Socket.SocketError({ reason: new Socket.SocketCloseError({ code: 1006 }) })

/** Closes a connection in both directions. */
const close = ({ incoming, outgoing }: End) =>
  Effect.andThen(Queue.fail(incoming, closedError), Queue.fail(outgoing, closedError))

/**
 * Makes a socket that behaves like Effect's TCP sockets. Each time its `reader` is acquired, it opens a
 * connection with `connect`, which lasts until the reader's Scope closes. Writes wait until there is a
 * connection.
 */
const makeSocket = (connect: Effect.Effect<End, Socket.SocketError>): Socket.Socket => {
  const isConnected = Latch.makeUnsafe(false)
  /**
   * This end of the latest connection. It is set before `isConnected` opens, and must not be read earlier.
   */
  let current: End

  const writeNow = (chunk: Uint8Array | string | Socket.CloseEvent): Effect.Effect<void> =>
    Effect.asVoid(Socket.isCloseEvent(chunk) ? close(current) : Queue.offer(current.outgoing, chunk))
  const write = (chunk: Uint8Array | string | Socket.CloseEvent) =>
    isConnected.whenOpen(Effect.suspend(() => writeNow(chunk)))

  return Socket.make({
    reader: Effect.gen(function* () {
      const end = yield* connect
      yield* Effect.addFinalizer(() => Effect.andThen(isConnected.close, close(end)))
      current = end
      yield* isConnected.open
      return {
        pull: Queue.takeAll(end.incoming),
        upgrade: () => Effect.die("An in-memory socket does not support TLS")
      }
    }),
    writer: Effect.succeed({ write, writeAll: (chunks) => Effect.forEach(chunks, write, { discard: true }) })
  })
}

/**
 * The address of a node's runner, with an arbitrary port. Effect assigns shards by the addresses of the
 * runners, so the address has no random part: each run of a test should give a node the same shards.
 */
export const toAddress = (nodeId: string) => RunnerAddress.make(nodeId, 1)

/** An address as it appears in the list of runners. */
const formatAddress = ({ host, port }: RunnerAddress.RunnerAddress) => `${host}:${port}`

/** Listens for connections to this node's runner, until the layer is closed or the node stops. */
const layerServer = Layer.effect(
  SocketServer,
  Effect.gen(function* () {
    const node = yield* RaftNode
    const runner = yield* LocalRunner
    const { process } = runner.senderAt(formatAddress(toAddress(node.nodeId)))
    const listener: Listener = {
      backlog: yield* Queue.make<End>(),
      connections: new Set(),
      stopped: yield* Latch.make()
    }
    listeners.set(process, listener)

    const stop = Effect.suspend(() => {
      listeners.delete(process)
      return Effect.andThen(Effect.forEach(Array.from(listener.connections), close), listener.stopped.open)
    })
    yield* Effect.addFinalizer(() => stop)
    // When a test kills a node, the finalizers of its application may never get as far as the one above. So
    // the listener also stops when the node does, which ends the stream of its status.
    const awaitNodeStopped = Effect.exit(Stream.runDrain(node.statusChanges))
    yield* Effect.forkScoped(Effect.andThen(awaitNodeStopped, stop))

    return SocketServer.of({
      // A `SocketServer` must have an address, but clients find this one through `listeners`.
      address: NetAddress.unixPathAddress(process),
      run: (handler) => {
        const forkHandler = (end: End) =>
          handler(makeSocket(Effect.succeed(end))).pipe(
            Effect.ensuring(Effect.sync(() => listener.connections.delete(end))),
            Effect.forkChild
          )
        return Queue.take(listener.backlog).pipe(Effect.flatMap(forkHandler), Effect.forever)
      }
    })
  })
)

/** Lets Effect's RPC clients connect to the runners of this test cluster. */
const layerClient = Layer.effect(
  RpcClientProtocol,
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const serialization = yield* RpcSerialization.RpcSerialization

    /** Opens a connection to the runner at this address, and returns the client's end. */
    const connect = Effect.fnUntraced(function* (address: string) {
      // A stale read needs no quorum, so it also works on a node that is cut off.
      const readRunners = Effect.withTracerEnabled(
        cluster.Runners(undefined, { consistency: "stale" }),
        false
      )
      const result = yield* Effect.exit(readRunners)
      const runners = Exit.isSuccess(result) ? result.value : []
      const runner = runners.find((listed) => listed.address === address)
      const listener = runner === undefined ? undefined : listeners.get(runner.process)
      if (listener === undefined) {
        const cause = new Error(`No runner is listening on ${address}`)
        return yield* new Socket.SocketError({
          reason: new Socket.SocketOpenError({ kind: "Unknown", cause })
        })
      }
      const requests = yield* makePipe
      const replies = yield* makePipe
      const serverEnd = { incoming: requests, outgoing: replies }
      listener.connections.add(serverEnd)
      yield* Queue.offer(listener.backlog, serverEnd)
      return { incoming: replies, outgoing: requests }
    })

    return RpcClientProtocol.of({
      codecFor: serialization.codecFor,
      make: (address) =>
        RpcClient.makeProtocolSocket().pipe(
          Effect.provideService(Socket.Socket, makeSocket(connect(formatAddress(address)))),
          Effect.provideService(RpcSerialization.RpcSerialization, serialization)
        )
    })
  })
)

/**
 * The probe with which `DeadRunners` detects that a runner has stopped. It waits until the runner no longer
 * listens. Unlike a refused TCP connection, that leaves no doubt, so the result is always `dead`.
 */
export const probe: Probe = ({ process }) =>
  Effect.suspend(() => {
    const listener = listeners.get(process)
    const awaitStopped = listener === undefined ? Effect.void : listener.stopped.await
    return Effect.as(awaitStopped, "dead" as const)
  })

/** Effect's `Sharding`, with a server and clients that use the in-memory sockets. */
export const layer = RunnerServer.layerWithClients.pipe(
  Layer.provide(RpcServer.layerProtocolSocketServer),
  Layer.provide([layerServer, layerClient, RunnerHealth.layerNoop]),
  Layer.provide([LocalRunner.layer, RpcSerialization.layerSchemaBinary()])
)
