/**
 * Serves the etcd API by gRPC, on the connections that `Connections.ts` passes to it. Node implements HTTP/2.
 * This file sets the limits for each connection, detects clients that have vanished, and closes connections
 * at a shutdown. Each call is one HTTP/2 stream, which it passes to `GrpcCall`.
 *
 * An _unauthenticated_ client is one whose certificate is missing or rejected (`peer.refusal`). It can only
 * check the node's health, so it gets much lower limits. Without TLS, all clients get the normal limits.
 */
import type { PortQueues } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Latch from "effect/Latch"
import * as Http2 from "node:http2"
import type { Socket } from "node:net"
import * as GrpcCall from "./GrpcCall.ts"
import { countHeaderBytes, type Peer, type Routes } from "./Handlers.ts"

/** Node's options for a connection. `maxHeaderListSize` is required, because we enforce it ourselves too. */
type Limits = Http2.ServerOptions & { readonly settings: { readonly maxHeaderListSize: number } }

/** The highest value for Node's limits, which in effect turns one off. */
const maxUint32 = 2 ** 32 - 1

const clientLimits: Limits = {
  // A client may need many streams, because each of its watch streams, leases and locks can occupy one for a
  // long time.
  settings: { maxConcurrentStreams: 4096, maxHeaderListSize: 16 * 1024 },
  maxHeaderListPairs: 64,
  // `Memory.ts` limits the memory instead, for all connections together.
  maxSessionMemory: maxUint32,
  // Node closes a connection that resets many streams, to guard against the "rapid reset" attack. But
  // ordinary clients would reach that limit: they reset a stream for each canceled call, and etcd's Go client
  // also for each `KeepAliveOnce`. Turning it off is safe because a reset interrupts its call, and so costs
  // no more than a call that the client could make anyway.
  streamResetBurst: maxUint32,
  streamResetRate: maxUint32
}

/** Enough for health checks. Node's guard against rapid resets stays on. */
const unauthenticatedLimits: Limits = {
  settings: { maxConcurrentStreams: 8, maxHeaderListSize: 4096 },
  maxHeaderListPairs: 32,
  // In megabytes.
  maxSessionMemory: 1
}

/**
 * The flow-control window of a connection: how much its client may send before it has to wait for us. All
 * calls of the connection share it. With HTTP/2's default of 64 KiB, large puts would arrive only one or two
 * at a time, and could not share an fsync. Each stream also has a window of its own, which still bounds what
 * Node buffers for it.
 */
const connectionWindowBytes = 1024 * 1024

/**
 * We ping each client, and close its connection if it does not answer. Otherwise the node would keep the
 * watches of a client that has vanished without closing its connection.
 */
const pingIntervalMillis = 60_000
const pingTimeoutMillis = 20_000

/**
 * Returns a function that serves a connection until it ends or the scope closes. When `stopping` opens,
 * clients get a GOAWAY, and each connection ends after its open calls.
 */
export const make = Effect.fnUntraced(function* (routes: Routes, queues: PortQueues, stopping: Latch.Latch) {
  const run = yield* FiberSet.makeRuntime()
  const serveCall = yield* GrpcCall.make(routes, queues)

  return (socket: Socket, peer: Peer): void => {
    const isUnauthenticated = peer.refusal !== undefined
    const limits = isUnauthenticated ? unauthenticatedLimits : clientLimits
    const session = Http2.performServerHandshake(socket, limits)
    session.once("connect", () => {
      if (!isUnauthenticated && !session.destroyed) session.setLocalWindowSize(connectionWindowBytes)
    })
    session.on("stream", (stream, headers) => {
      // A client's resets and protocol errors are not the node's errors, but an "error" event without a
      // listener would end the process. The event "close" follows, and ends the call.
      stream.on("error", ignore)
      const headerBytes = countHeaderBytes(headers)
      // Node enforces this limit only after the client has acknowledged our settings, which an attacker need
      // never do. Compressed headers can grow a thousandfold, so that attacker could fill the node's memory.
      if (headerBytes > limits.settings.maxHeaderListSize) session.destroy()
      else serveCall(stream, headers, headerBytes, peer)
    })
    session.on("error", ignore)
    run(superviseConnection(session, socket, stopping))
  }
})

const ignore = () => undefined

/**
 * Runs for the life of a connection, and then destroys it. That happens when its session has closed, when its
 * client fails to answer a ping, or when this Effect is interrupted because the server's scope closes.
 */
const superviseConnection = (
  session: Http2.Http2Session,
  socket: Socket,
  stopping: Latch.Latch
): Effect.Effect<unknown> => {
  const awaitClose = Effect.callback<void>((resume) => {
    if (session.destroyed) resume(Effect.void)
    session.once("close", () => resume(Effect.void))
  })
  // `session.close` sends a GOAWAY, and lets the open calls finish. It must not end the race below, which
  // would cut those calls off. `awaitClose` ends the race after the last of them.
  const closeAtShutdown = Effect.andThen(
    stopping.await,
    Effect.sync(() => session.close())
  )
  const destroy = Effect.sync(() => {
    session.destroy()
    // By itself, the session would keep the socket open until its data was sent, which never happens if the
    // client has stopped reading.
    socket.destroy()
  })
  return Effect.raceAll([
    awaitClose,
    pingUntilSilent(session),
    Effect.andThen(closeAtShutdown, Effect.never)
  ]).pipe(Effect.ensuring(destroy))
}

/**
 * Pings the client at intervals, and ends when a ping is not answered in time, or the session has been
 * destroyed.
 */
const pingUntilSilent = (session: Http2.Http2Session): Effect.Effect<unknown> =>
  Effect.callback<boolean>((resume) => {
    if (session.destroyed) return resume(Effect.succeed(false))
    // After `session.close`, Node cancels a ping, and calls back with an error. That counts as an answer, so
    // that the session can finish its calls.
    session.ping(() => resume(Effect.succeed(true)))
  }).pipe(
    Effect.timeoutOrElse({ duration: pingTimeoutMillis, orElse: () => Effect.succeed(false) }),
    Effect.delay(pingIntervalMillis),
    Effect.repeat({ while: (isAnswered) => isAnswered })
  )
