/** Listens at a port, for peers or for clients, and runs a fiber for each connection. */
import * as Net from "node:net"
import { ListenFailed, TransportError } from "@effect-raft/core/RaftTransport"
import type { PeerAddress } from "@effect-raft/core/Membership"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import * as Host from "effect/net/Host"
import * as Address from "./Address.ts"
import * as Connection from "./Connection.ts"
import * as Credentials from "../tls/Credentials.ts"

export interface ListenerOptions extends Credentials.Options {
  readonly connectionsFrom: "peers" | "clients"
  readonly listen: PeerAddress
  /** Further connections are closed immediately. */
  readonly maxConnections: number
  readonly warn: (message: string) => Effect.Effect<void>
}

export interface Listener {
  /** The address, with the actual port if port 0 was requested. */
  readonly address: PeerAddress
  readonly security: Credentials.Security
}

/** Handles a connection. It is interrupted when the listener closes. The socket is destroyed when it ends. */
export type Handler = (socket: Net.Socket, security: Credentials.Security) => Effect.Effect<void>

/** Listens until the scope closes. Closing waits for all connections to end. */
export const make: (
  options: ListenerOptions,
  handle: Handler
) => Effect.Effect<Listener, TransportError, Scope.Scope> = Effect.fnUntraced(function* (options, handle) {
  const { connectionsFrom, listen, maxConnections, warn } = options
  const failed = (detail: string) =>
    new TransportError({ reason: new ListenFailed({ connectionsFrom, address: listen, detail }) })
  const target = yield* Effect.mapError(Effect.fromResult(Address.parse(listen)), failed)
  const security = yield* Effect.mapError(Credentials.makeSecurity(options), ({ detail }) => failed(detail))
  const refusal = Credentials.refusalOf(security, target.host)
  if (refusal !== undefined) return yield* failed(refusal)

  const connections = yield* FiberSet.make<void>()
  const fork = yield* FiberSet.runtime(connections)()
  const server = Net.createServer({ noDelay: true }, (socket) => {
    // Readers and writers handle the error. Without a listener here it would end the process.
    socket.on("error", () => {})
    fork(
      Effect.ensuring(
        Effect.ignore(Connection.reportDefects(handle(socket, security))),
        Effect.sync(() => socket.destroy())
      )
    )
  })
  server.maxConnections = maxConnections
  server.on("drop", (dropped) => {
    fork(
      warn(
        `Closed a connection from ${dropped?.remoteAddress}: the limit of ${maxConnections} connections is reached`
      )
    )
  })
  yield* Effect.acquireRelease(
    Effect.callback<void, TransportError>((resume) => {
      server.once("error", (error) => resume(Effect.fail(failed(explain(error)))))
      server.listen({ host: Host.formatHost(target.host), port: target.port }, () => resume(Effect.void))
    }),
    () => Effect.all([closed(server), FiberSet.clear(connections)], { concurrency: "unbounded" })
  )
  return { address: addressOf(server, target), security }
})

/** Stops listening immediately, and waits for the last connection. */
const closed = (server: Net.Server): Effect.Effect<void> =>
  Effect.callback((resume) => void server.close(() => resume(Effect.void)))

const addressOf = (server: Net.Server, { host, port }: Host.HostPort): string => {
  const address = server.address()
  const actual = typeof address === "object" && address !== null ? address.port : port
  return Host.formatHostPort(Host.hostPortUnsafe(host, actual))
}

/** Explains why the node cannot listen at an address. */
const explain = (error: NodeJS.ErrnoException): string => {
  switch (error.code) {
    case "EADDRINUSE":
      return "the address is in use; is another node running there? (EADDRINUSE)"
    case "EADDRNOTAVAIL":
      return "this machine has no such address (EADDRNOTAVAIL)"
    case "EACCES":
      return "this process may not use the port; choose one above 1023 (EACCES)"
    case "ENOTFOUND":
      return "the host name is not known (ENOTFOUND)"
    default:
      return error.message
  }
}
