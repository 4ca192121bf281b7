/**
 * Serves the routes by gRPC, on connections that a listener has accepted. HTTP/2 is Node's; this file sets
 * its limits.
 */
import type { PortQueues } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Latch from "effect/Latch"
import * as Http2 from "node:http2"
import type { Socket } from "node:net"
import * as GrpcCall from "./GrpcCall.ts"
import { countHeaderBytes, type Peer, type Routes } from "./Handlers.ts"

type Limits = Http2.ServerOptions & { readonly settings: { readonly maxHeaderListSize: number } }

const maxUint32 = 2 ** 32 - 1

const clientLimits: Limits = {
  // Each watch stream, lease and lock of a client takes a stream for a long time.
  settings: { maxConcurrentStreams: 4096, maxHeaderListSize: 16 * 1024 },
  maxHeaderListPairs: 64,
  // The accounts limit the memory, for all connections together.
  maxSessionMemory: maxUint32,
  // Clients reset a stream for each canceled call, and Go's also for each `KeepAliveOnce`. A reset interrupts
  // its call, so it costs no more than a call that the client could make anyway.
  streamResetBurst: maxUint32,
  streamResetRate: maxUint32
}

/**
 * A client without a valid certificate can only check the health. Node's guard against rapid resets stays on.
 */
const strangerLimits: Limits = {
  settings: { maxConcurrentStreams: 8, maxHeaderListSize: 4096 },
  maxHeaderListPairs: 32,
  // In megabytes.
  maxSessionMemory: 1
}

/**
 * HTTP/2's default of 64 KiB is shared by all calls of a connection, so large puts would arrive one or two at
 * a time, and get an fsync each. The window of each stream still bounds what Node buffers.
 */
const connectionWindowBytes = 1024 * 1024

/** A client that has vanished would keep its watches. */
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
    const limits = peer.refusal === undefined ? clientLimits : strangerLimits
    const session = Http2.performServerHandshake(socket, limits)
    session.once("connect", () => {
      if (peer.refusal === undefined && !session.destroyed) session.setLocalWindowSize(connectionWindowBytes)
    })
    session.on("stream", (stream, headers) => {
      // A client's resets and protocol errors are not the node's errors. "close" follows, and ends the call.
      stream.on("error", ignore)
      const headerBytes = countHeaderBytes(headers)
      // Node enforces the limit only after the client has acknowledged it, and compressed headers can grow a
      // thousandfold.
      if (headerBytes > limits.settings.maxHeaderListSize) session.destroy()
      else serveCall(stream, headers, headerBytes, peer)
    })
    const closed = Effect.callback<void>((resume) => {
      if (session.destroyed) resume(Effect.void)
      session.once("close", () => resume(Effect.void))
    })
    session.on("error", ignore)
    const drain = Effect.andThen(
      stopping.await,
      Effect.sync(() => session.close())
    )
    run(
      Effect.raceAll([closed, pingUntilSilent(session), Effect.andThen(drain, Effect.never)]).pipe(
        Effect.ensuring(
          Effect.sync(() => {
            session.destroy()
            // The session would wait until a client that does not read has read.
            socket.destroy()
          })
        )
      )
    )
  }
})

const ignore = () => undefined

const pingUntilSilent = (session: Http2.Http2Session): Effect.Effect<unknown> =>
  Effect.callback<boolean>((resume) => {
    if (session.destroyed) resume(Effect.succeed(false))
    // A session that drains cancels the ping, and may finish its calls.
    else session.ping(() => resume(Effect.succeed(true)))
  }).pipe(
    Effect.timeoutOrElse({ duration: pingTimeoutMillis, orElse: () => Effect.succeed(false) }),
    Effect.delay(pingIntervalMillis),
    Effect.repeat({ while: (isAnswered) => isAnswered })
  )
