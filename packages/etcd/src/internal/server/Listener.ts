/** One port for gRPC and JSON: it accepts connections, with or without TLS, and tells HTTP/2 from HTTP/1 by the first bytes. */
import { NodeId } from "@effect-raft/core/Identity"
import { ListenFailed, TransportError } from "@effect-raft/core/RaftTransport"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import * as Tls from "@effect-raft/transport-tcp/Tls"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as Host from "effect/net/Host"
import { constants } from "node:crypto"
import * as Net from "node:net"
import * as NodeTls from "node:tls"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { Peer } from "./Handlers.ts"
import * as Memory from "./Memory.ts"

export interface Options {
  readonly listen: Host.HostPort
  readonly tls: Tls.TlsFiles | undefined
  readonly nodeId: string
  readonly maxConnections: number
  readonly maxHeldBytes: number
}

/** The time for the TLS handshake, and for the first bytes. Some clients open connections before they need them. */
const handshakeMillis = 60_000

/** How HTTP/2 begins. No request of HTTP/1 does. */
const http2Preface = Buffer.from("PRI")

/** Identifies a connection. */
export const addressOf = ({ remoteAddress, remotePort }: Net.Socket): string =>
  `${remoteAddress}:${remotePort}`

const unknownPeer: Peer = {
  openAccount: () => Memory.noAccount,
  refusal: EtcdError.own("Unavailable", "the connection has ended")
}

/** Connections are accepted from `listen` on, and closed with the scope. */
export const make = Effect.fnUntraced(function* (options: Options) {
  const run = yield* FiberSet.makeRuntime()
  const warn = TcpTransport.makeRateLimitedWarning()
  const say = (message: string) => void run(warn(message))
  const cannotListen = (detail: string) =>
    new TransportError({
      reason: new ListenFailed({
        connectionsFrom: "etcd clients",
        address: Host.formatHostPort(options.listen),
        detail
      })
    })
  const sockets = new Set<Net.Socket>()
  /** By address, oldest first: connections that have sent nothing yet, or have no valid certificate. */
  const strangers = new Map<string, Net.Socket>()
  const drained = yield* Latch.make(false)
  const peers = new Map<string, Peer>()
  const accountsOf = Memory.make(options.maxHeldBytes, say)

  const credentials =
    options.tls && (yield* Effect.mapError(Tls.make(options.tls), ({ message }) => cannotListen(message)))
  const problem = credentials?.requireNode(NodeId.make(options.nodeId))
  if (problem !== undefined) return yield* cannotListen(problem)
  const server = credentials === undefined ? Net.createServer(socketOptions) : makeTls(credentials, say)
  server.maxConnections = options.maxConnections
  server.on("drop", () =>
    say(
      `This node serves ${options.maxConnections} etcd connections at a time, and all are in use. Close idle ones, or use another node`
    )
  )
  server.on("connection", (socket) => {
    const address = addressOf(socket)
    sockets.add(socket)
    // The last place stays free as long as a stranger can give up one, so that strangers cannot keep clients out.
    if (sockets.size >= options.maxConnections) evictStranger()
    strangers.set(address, socket)
    socket.once("close", () => {
      sockets.delete(socket)
      if (strangers.get(address) === socket) strangers.delete(address)
    })
  })
  const evictStranger = (): void => {
    const [oldest] = strangers
    if (oldest === undefined) return
    const [address, socket] = oldest
    strangers.delete(address)
    sockets.delete(socket.destroy())
    say(
      `Closed an unidentified etcd connection for a new one: the limit of ${options.maxConnections} is reached`
    )
  }
  const destroy = Effect.sync(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  yield* Effect.addFinalizer(() => destroy)

  const identify = (socket: NodeTls.TLSSocket, { roleOf }: Tls.Credentials) => {
    const { caller, distrust, role } = Tls.proofOf(socket, roleOf)
    if (distrust !== undefined) say(`Refused an etcd client at ${socket.remoteAddress}: ${distrust}`)
    return distrust === undefined
      ? { role, owner: caller }
      : { refusal: EtcdError.own("Unauthenticated", `this client is refused: ${distrust}`) }
  }

  const register = (socket: Net.Socket) => {
    const address = addressOf(socket)
    const peer: Peer = {
      ...(credentials && socket instanceof NodeTls.TLSSocket && identify(socket, credentials)),
      openAccount: accountsOf(socket)
    }
    peers.set(address, peer)
    socket.once("close", () => peers.get(address) === peer && peers.delete(address))
    return peer
  }

  const listen = (serve: Record<"grpc" | "json", (socket: Net.Socket) => void>) =>
    Effect.callback<number, TransportError>((resume) => {
      server.on(credentials === undefined ? "connection" : "secureConnection", (socket: Net.Socket) => {
        const { refusal } = register(socket)
        run(
          Effect.map(protocolOf(socket), (protocol) => {
            if (protocol === undefined) return void socket.destroy()
            if (refusal === undefined) strangers.delete(addressOf(socket))
            serve[protocol](socket)
          })
        )
      })
      server.on("error", (error: NodeJS.ErrnoException) =>
        server.listening
          ? say(`Cannot accept an etcd client: ${error.message}`)
          : resume(
              Effect.fail(cannotListen(error.code === "EADDRINUSE" ? "the port is in use" : error.message))
            )
      )
      server.listen({ host: Host.formatHost(options.listen.host), port: options.listen.port }, () =>
        resume(Effect.succeed((server.address() as Net.AddressInfo).port))
      )
    })

  return {
    /** Returns the port. */
    listen,
    /** Stops accepting. Open connections stay. */
    close: Effect.sync(() => void server.close(() => drained.openUnsafe())),
    /** Waits until they have ended. */
    drained: drained.await,
    /** Ends them, and with them the calls that wait for a client to read. */
    destroy,
    peerAt: (address: string): Peer => peers.get(address) ?? unknownPeer
  }
})

const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 60_000 }

/** Leaves the bytes in the socket. `undefined` if it ends, fails or stays silent. */
const protocolOf = (socket: Net.Socket) =>
  Effect.callback<"grpc" | "json" | undefined>((resume) => {
    const end = () => resume(Effect.undefined)
    const look = () => {
      // Fewer bytes must stay unread: putting them back would emit "readable" again, for ever.
      const first = socket.read(http2Preface.byteLength) as Buffer | null
      if (first === null) return
      if (first.byteLength < http2Preface.byteLength) return end()
      socket.unshift(first)
      socket.off("readable", look).off("close", end)
      resume(Effect.succeed(first.equals(http2Preface) ? "grpc" : "json"))
    }
    socket.on("readable", look).on("close", end).on("error", end)
  }).pipe(Effect.timeoutOrElse({ duration: handshakeMillis, orElse: () => Effect.undefined }))

/** The same rules as on the node's other ports. */
const makeTls = (credentials: Tls.Credentials, say: (message: string) => void): Net.Server => {
  const settings = {
    requestCert: true,
    // The connection stays open, so that the client gets the reason, and health checks need no certificate.
    rejectUnauthorized: false,
    minVersion: "TLSv1.3",
    // With a ticket, a client could connect again without its certificate, also when that has expired.
    secureOptions: constants.SSL_OP_NO_TICKET
  } as const
  let pem = credentials.pem()
  const server = NodeTls.createServer({
    ...pem,
    ...settings,
    ...socketOptions,
    handshakeTimeout: handshakeMillis,
    // A client that offers both is not a gRPC client, and the gateway speaks only HTTP/1.
    ALPNProtocols: ["http/1.1", "h2"]
  })
  server.prependListener("connection", () => {
    if (credentials.pem() === pem) return
    pem = credentials.pem()
    server.setSecureContext({ ...pem, ...settings })
  })
  server.prependListener("secureConnection", credentials.supervise)
  server.on("tlsClientError", (error, socket) => {
    say(
      `No TLS connection with an etcd client at ${socket.remoteAddress}: ${"reason" in error ? String(error.reason) : error.message}`
    )
    socket.destroy()
  })
  return server
}
