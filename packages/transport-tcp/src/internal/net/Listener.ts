/** Listens at a port, for peers or for clients, and runs a fiber for each connection. */
import * as Net from "node:net"
import { ListenFailed, TransportError } from "@effect-raft/core/RaftTransport"
import type { PeerAddress } from "@effect-raft/core/Membership"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import * as Host from "effect/net/Host"
import * as Address from "./Address.ts"
import * as Connection from "./Connection.ts"
import * as Credentials from "../tls/Credentials.ts"

export interface ListenerOptions extends Credentials.Options {
  readonly connectionsFrom: "peers" | "clients"
  readonly listen: PeerAddress
  /** A further connection evicts the one that has been idle longest. If none is idle, it is closed immediately. */
  readonly maxConnections: number
  readonly warn: (message: string) => Effect.Effect<void>
}

export interface Listener {
  /** The address, with the actual port if port 0 was requested. */
  readonly address: PeerAddress
  readonly security: Credentials.Security
}

/**
 * A connection's place among the listener's `maxConnections`. It begins as idle, and eviction interrupts its handler, so
 * that sockets which never complete a handshake cannot keep others out. The handler replaces these functions.
 */
export interface Slot {
  isIdle: () => boolean
  /** Must end the connection soon. */
  evict: () => void
  /** Records that the connection is in use now. */
  readonly touch: () => void
}

/** Handles a connection. It is interrupted when the listener closes. The socket is destroyed when it ends. */
export type Handler = (socket: Net.Socket, security: Credentials.Security, slot: Slot) => Effect.Effect<void>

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
  const slots = new Set<Slot & { lastUse: number }>()
  /** Orders the uses of all connections, which is cheaper than reading a clock. */
  let uses = 0
  const limitReached = `the limit of ${maxConnections} connections is reached`
  const warnOfDrop = (host: string | undefined) =>
    void fork(warn(`Closed a connection from ${host}: ${limitReached}`))

  /** Returns `false` if no connection is idle. */
  const evictIdlest = (): boolean => {
    let idlest: (Slot & { lastUse: number }) | undefined
    for (const slot of slots) if (slot.lastUse < (idlest?.lastUse ?? Infinity) && slot.isIdle()) idlest = slot
    if (idlest === undefined) return false
    slots.delete(idlest)
    idlest.evict()
    fork(warn(`Closed an idle connection for a new one: ${limitReached}`))
    return true
  }

  const server = Net.createServer({ noDelay: true }, (socket) => {
    // Readers and writers handle the error. Without a listener here it would end the process.
    socket.on("error", () => {})
    if (slots.size >= maxConnections && !evictIdlest()) {
      warnOfDrop(socket.remoteAddress)
      socket.destroy()
      return
    }
    const slot = {
      lastUse: ++uses,
      isIdle: () => true,
      evict: () => fiber.interruptUnsafe(),
      touch: () => void (slot.lastUse = ++uses)
    }
    slots.add(slot)
    const fiber: Fiber.Fiber<void> = fork(
      Effect.ignore(Connection.reportDefects(handle(socket, security, slot)))
    )
    fiber.addObserver(() => {
      slots.delete(slot)
      socket.destroy()
    })
  })
  // An evicted connection stays open until its client has read the notice.
  server.maxConnections = maxConnections + Math.ceil(maxConnections / 8)
  server.on("drop", (dropped) => warnOfDrop(dropped?.remoteAddress))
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
