/**
 * Lets gRPC and the JSON gateway share one port, for `EtcdServer`. Patroni, a failover manager for
 * PostgreSQL, expects both at one URL. For each connection that the listener has accepted, it finds out from
 * the first bytes whether the client speaks HTTP/2 or HTTP/1. It passes the former to `Grpc` and the latter
 * to `Gateway`, together with a `Peer`, which says who the client is.
 *
 * A client whose certificate is missing or rejected is passed on too, so that it can check the node's health,
 * and learn why its other calls fail. A connection that ends or stays silent before its protocol is known is
 * closed.
 */
import type { Accepted, Listener } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import type * as Net from "node:net"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Peer } from "./Handlers.ts"
import * as Memory from "./Memory.ts"

/**
 * The time limit for the TLS handshake, and then again for the first bytes. It is generous because some
 * clients open connections before they need them.
 */
export const handshakeTimeoutMillis = 60_000

/**
 * The protocols that TLS offers (ALPN), the preferred one first. A gRPC client asks only for HTTP/2. A client
 * that accepts both, such as curl, wants the gateway, which speaks only HTTP/1.
 */
export const protocols = ["http/1.1", "h2"]

/** The first bytes of every HTTP/2 connection. No method of HTTP/1 begins with them. */
const http2Preface = Buffer.from("PRI")

type Protocol = "grpc" | "json"

/** Passes each connection of the listener to the server for its protocol. */
export const serve = (
  listener: Listener,
  servers: Record<Protocol, (socket: Net.Socket, peer: Peer) => void>
): Effect.Effect<void> => {
  // Each connection has a `share` of the listener's memory budget, in which each of its calls opens an
  // account.
  const makeAccountOpener = Memory.make(listener.memory)
  return listener.serve(
    Effect.fnUntraced(function* ({ proof, share, slot, socket }) {
      const { authorizationError } = proof
      const isUnauthenticated = authorizationError !== undefined
      const address = socket.remoteAddress
      if (isUnauthenticated)
        yield* listener.warn(`Refused an etcd client at ${address}: ${authorizationError}`)
      const protocol = yield* detectProtocol(socket)
      if (protocol === undefined) return
      // At its connection limit, the listener makes room by closing a connection whose slot says that it is
      // idle. Every connection has counted as idle up to here, but from now on only unauthenticated ones do.
      // If we closed another one just as it sent a call, gRPC could not tell its client that the call has had
      // no effect.
      slot.isIdle = () => isUnauthenticated
      const peer = { ...identify(listener, proof), address, openAccount: makeAccountOpener(share) }
      servers[protocol](socket, peer)
      // The listener destroys the socket when this handler ends.
      yield* awaitClose(socket)
    })
  )
}

/** What the check of its certificate, the `proof`, says about a client. Without TLS, nothing is known. */
const identify = (listener: Listener, proof: Accepted["proof"]): Pick<Peer, "refusal" | "role" | "owner"> => {
  const { authorizationError, caller, role } = proof
  if (authorizationError !== undefined)
    return { refusal: EtcdError.own("Unauthenticated", `this client is refused: ${authorizationError}`) }
  return listener.security._tag === "Tls" ? { role, owner: caller } : {}
}

const awaitClose = (socket: Net.Socket): Effect.Effect<void> =>
  Effect.callback((resume) => {
    if (socket.closed) resume(Effect.void)
    else socket.once("close", () => resume(Effect.void))
  })

/**
 * Reads the first bytes of a connection, and puts them back for the server that will get the socket. Returns
 * `undefined` if the connection ends, fails or stays silent before enough bytes have arrived.
 */
const detectProtocol = (socket: Net.Socket): Effect.Effect<Protocol | undefined> =>
  Effect.callback<Protocol | undefined>((resume) => {
    const giveUp = () => resume(Effect.undefined)
    const onReadable = () => {
      // With a size, `read` takes nothing until that many bytes have arrived. If we took fewer and put them
      // back, the socket would emit "readable" again, in an endless loop.
      const firstBytes = socket.read(http2Preface.byteLength) as Buffer | null
      if (firstBytes === null) return
      // `read` returns fewer bytes only if the connection has ended.
      if (firstBytes.byteLength < http2Preface.byteLength) return giveUp()
      socket.unshift(firstBytes)
      socket.off("readable", onReadable).off("close", giveUp)
      resume(Effect.succeed(firstBytes.equals(http2Preface) ? "grpc" : "json"))
    }
    socket.on("readable", onReadable).on("close", giveUp).on("error", giveUp)
  }).pipe(Effect.timeoutOrElse({ duration: handshakeTimeoutMillis, orElse: () => Effect.undefined }))
