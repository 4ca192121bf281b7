/**
 * Connects the runners of a test with sockets in memory, so that they speak the same protocol as over TCP.
 *
 * Several test clusters may use the same addresses. So a runner listens under the unique name of its process,
 * and a caller looks that name up in its own cluster.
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

type Pipe = Queue.Queue<Uint8Array | string, Socket.SocketError>

const makePipe: Effect.Effect<Pipe> = Queue.make()

/** One end of a connection. */
interface End {
  readonly incoming: Pipe
  readonly outgoing: Pipe
}

interface Listener {
  readonly accepted: Queue.Queue<End>
  readonly open: Set<End>
  readonly closed: Latch.Latch
}

/** The runners that listen, by the name of their process. */
const listeners = new Map<string, Listener>()

const closed = new Socket.SocketError({ reason: new Socket.SocketCloseError({ code: 1006 }) })

const close = ({ incoming, outgoing }: End) =>
  Effect.andThen(Queue.fail(incoming, closed), Queue.fail(outgoing, closed))

/** As with TCP, each reader opens a connection, and writes wait until there is one. */
const makeSocket = (open: Effect.Effect<End, Socket.SocketError>): Socket.Socket => {
  const isOpen = Latch.makeUnsafe(false)
  let current: End
  const write = (chunk: Uint8Array | string | Socket.CloseEvent) =>
    isOpen.whenOpen(
      Effect.suspend(() =>
        Effect.asVoid(Socket.isCloseEvent(chunk) ? close(current) : Queue.offer(current.outgoing, chunk))
      )
    )
  return Socket.make({
    reader: Effect.gen(function* () {
      const end = yield* open
      yield* Effect.addFinalizer(() => Effect.andThen(isOpen.close, close(end)))
      current = end
      yield* isOpen.open
      return {
        pull: Queue.takeAll(end.incoming),
        upgrade: () => Effect.die("An in-memory socket does not support TLS")
      }
    }),
    writer: Effect.succeed({ write, writeAll: (chunks) => Effect.forEach(chunks, write, { discard: true }) })
  })
}

/** The address of a node's runner. It determines the runner's shards, so it is the same in each run. */
export const toAddress = (nodeId: string) => RunnerAddress.make(nodeId, 1)

const format = ({ host, port }: RunnerAddress.RunnerAddress) => `${host}:${port}`

const layerServer = Layer.effect(
  SocketServer,
  Effect.gen(function* () {
    const node = yield* RaftNode
    const { process } = (yield* LocalRunner).senderAt(format(toAddress(node.nodeId)))
    const listener: Listener = {
      accepted: yield* Queue.make<End>(),
      open: new Set(),
      closed: yield* Latch.make()
    }
    listeners.set(process, listener)
    const stop = Effect.suspend(() => {
      listeners.delete(process)
      return Effect.andThen(Effect.forEach(Array.from(listener.open), close), listener.closed.open)
    })
    yield* Effect.addFinalizer(() => stop)
    // The finalizers of a killed application may never get this far, but its node has stopped.
    yield* Effect.forkScoped(Effect.andThen(Effect.exit(Stream.runDrain(node.statusChanges)), stop))
    return SocketServer.of({
      address: NetAddress.unixPathAddress(process),
      run: (handler) =>
        Queue.take(listener.accepted).pipe(
          Effect.flatMap((end) =>
            handler(makeSocket(Effect.succeed(end))).pipe(
              Effect.ensuring(Effect.sync(() => listener.open.delete(end))),
              Effect.forkChild
            )
          ),
          Effect.forever
        )
    })
  })
)

const layerClient = Layer.effect(
  RpcClientProtocol,
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const serialization = yield* RpcSerialization.RpcSerialization
    const connect = Effect.fnUntraced(function* (address: string) {
      const found = yield* Effect.exit(
        Effect.withTracerEnabled(cluster.Runners(undefined, { consistency: "stale" }), false)
      )
      const runner = Exit.isSuccess(found) ? found.value.find((one) => one.address === address) : undefined
      const listener = runner && listeners.get(runner.process)
      if (listener === undefined) {
        const cause = new Error(`No runner is listening on ${address}`)
        return yield* new Socket.SocketError({
          reason: new Socket.SocketOpenError({ kind: "Unknown", cause })
        })
      }
      const [requests, replies] = [yield* makePipe, yield* makePipe]
      const accepted = { incoming: requests, outgoing: replies }
      listener.open.add(accepted)
      yield* Queue.offer(listener.accepted, accepted)
      return { incoming: replies, outgoing: requests }
    })
    return RpcClientProtocol.of({
      codecFor: serialization.codecFor,
      make: (address) =>
        RpcClient.makeProtocolSocket().pipe(
          Effect.provideService(Socket.Socket, makeSocket(connect(format(address)))),
          Effect.provideService(RpcSerialization.RpcSerialization, serialization)
        )
    })
  })
)

/** In memory it is certain that a runner which does not listen has stopped. */
export const probe: Probe = ({ process }) =>
  Effect.suspend(() => Effect.as(listeners.get(process)?.closed.await ?? Effect.void, "dead" as const))

/** Effect's `Sharding` on these sockets. */
export const layer = RunnerServer.layerWithClients.pipe(
  Layer.provide(RpcServer.layerProtocolSocketServer),
  Layer.provide([layerServer, layerClient, RunnerHealth.layerNoop]),
  Layer.provide([LocalRunner.layer, RpcSerialization.layerSchemaBinary()])
)
