/**
 * One port for gRPC and JSON: identifies the client of each connection, and tells HTTP/2 from HTTP/1 by the
 * first bytes.
 */
import type { Listener } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import type * as Net from "node:net"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Peer } from "./Handlers.ts"
import * as Memory from "./Memory.ts"

/**
 * The time for the TLS handshake, and for the first bytes. Some clients open connections before they need
 * them.
 */
export const handshakeTimeoutMillis = 60_000

/** A client that offers both is not a gRPC client, and the gateway speaks only HTTP/1. */
export const protocols = ["http/1.1", "h2"]

/** How HTTP/2 begins. No request of HTTP/1 does. */
const http2Preface = Buffer.from("PRI")

/** Passes each connection of the listener to the server of its protocol. */
export const serve = (
  listener: Listener,
  servers: Record<"grpc" | "json", (socket: Net.Socket, peer: Peer) => void>
): Effect.Effect<void> => {
  const accounts = Memory.make(listener.memory)
  return listener.serve(
    Effect.fnUntraced(function* ({ proof, share, slot, socket }) {
      const { caller, authorizationError, role } = proof
      const address = socket.remoteAddress
      if (authorizationError !== undefined)
        yield* listener.warn(`Refused an etcd client at ${address}: ${authorizationError}`)
      const protocol = yield* detectProtocol(socket)
      if (protocol === undefined) return
      // Only strangers are evicted: gRPC cannot tell a client that a call which crosses the closing had no
      // effect.
      slot.isIdle = () => authorizationError !== undefined
      const identity =
        authorizationError !== undefined
          ? { refusal: EtcdError.own("Unauthenticated", `this client is refused: ${authorizationError}`) }
          : listener.security._tag === "Tls" && { role, owner: caller }
      servers[protocol](socket, { ...identity, address, openAccount: accounts(share) })
      yield* Effect.callback<void>((resume) =>
        socket.closed ? resume(Effect.void) : void socket.once("close", () => resume(Effect.void))
      )
    })
  )
}

/** Leaves the bytes in the socket. `undefined` if it ends, fails or stays silent. */
const detectProtocol = (socket: Net.Socket) =>
  Effect.callback<"grpc" | "json" | undefined>((resume) => {
    const end = () => resume(Effect.undefined)
    const read = () => {
      // Fewer bytes must stay unread: putting them back would emit "readable" again, forever.
      const first = socket.read(http2Preface.byteLength) as Buffer | null
      if (first === null) return
      if (first.byteLength < http2Preface.byteLength) return end()
      socket.unshift(first)
      socket.off("readable", read).off("close", end)
      resume(Effect.succeed(first.equals(http2Preface) ? "grpc" : "json"))
    }
    socket.on("readable", read).on("close", end).on("error", end)
  }).pipe(Effect.timeoutOrElse({ duration: handshakeTimeoutMillis, orElse: () => Effect.undefined }))
