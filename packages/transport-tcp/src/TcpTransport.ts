/**
 * Sends Raft messages between nodes over TCP.
 *
 * ```ts
 * Raft.layer(Counter, { nodeId: "n1", members: { n1: "127.0.0.1:7001", ... } }).pipe(
 *   Layer.provide(TcpTransport.layer({ listen: "127.0.0.1:7001" }))
 * )
 * ```
 *
 * The layer owns the listening port and the connections. Several groups can use it at a time, and two nodes have one
 * connection for all of them. When the last group of a node closes, its connections, fibers and timers end; when the
 * layer closes, the port is closed. With `tls` both ends
 * present certificates that prove their node ids. Without it, addresses outside this machine are refused unless
 * `insecure` is set.
 */
import {
  type EndpointOptions,
  ListenFailed,
  RaftTransport,
  TransportError
} from "@effect-raft/core/RaftTransport"
import type { PeerAddress } from "@effect-raft/core/Membership"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as ConnectionLimit from "./internal/net/ConnectionLimit.ts"
import * as Handshake from "./internal/net/Handshake.ts"
import * as Listener from "./internal/net/Listener.ts"
import * as RateLimitedWarning from "./internal/net/RateLimitedWarning.ts"
import * as HandshakeFrames from "./internal/peers/HandshakeFrames.ts"
import * as PeerLinks from "./internal/peers/PeerLinks.ts"
import * as PeerListener from "./internal/peers/PeerListener.ts"
import * as TcpEndpoint from "./internal/peers/TcpEndpoint.ts"
import type { TcpOptions } from "./internal/peers/TcpSettings.ts"

export { lookupForSocket as lookup } from "./internal/net/Address.ts"
export { maxConnections } from "./internal/net/ConnectionLimit.ts"
export { make as makeRateLimitedWarning } from "./internal/net/RateLimitedWarning.ts"

const defaults = {
  insecure: false,
  maxUnsentMessages: 4096,
  maxUnsentBytes: 64 * 1024 * 1024,
  handshakeTimeoutMillis: 5000,
  keepAliveMillis: 1000,
  silenceMillis: 5000,
  redialMinMillis: 20,
  redialMaxMillis: 1000
} as const

/**
 * The address at which a transport listens, with the actual port if port 0 was requested.
 *
 * @category services
 * @since 0.1.0
 */
export class ListenAddress extends Context.Service<ListenAddress, PeerAddress>()(
  "@effect-raft/transport-tcp/ListenAddress"
) {}

/**
 * The connections between nodes, and the address at which this node listens.
 *
 * @category models
 * @since 0.1.0
 */
export interface TcpTransport {
  readonly transport: RaftTransport["Service"]
  readonly address: PeerAddress
}

/**
 * Listens until the scope closes.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make: (options: TcpOptions) => Effect.Effect<TcpTransport, TransportError, Scope.Scope> =
  Effect.fnUntraced(function* (options) {
    const tcp = { ...defaults, maxConnections: ConnectionLimit.maxConnections("peers"), ...options }
    const warn = RateLimitedWarning.make()
    const endpoints = new Set<TcpEndpoint.TcpEndpoint>()
    const { address, security } = yield* Listener.make(
      { ...tcp, connectionsFrom: "peers", warn },
      (socket, security) => PeerListener.handle(socket, security, { ...tcp, endpoints, warn })
    )

    const links = yield* PeerLinks.make({
      tcp,
      security,
      warn,
      joinGroup: ({ clusterName, peer, self }, groupId) =>
        endpointOf({ clusterName, groupId, nodeId: self }, endpoints)?.join(peer).group
    })

    const open = Effect.fnUntraced(function* (endpoint: EndpointOptions) {
      const problem =
        problemOf(endpoint, endpoints) ??
        (security._tag === "Tls" ? security.credentials.requireNode(endpoint.nodeId) : undefined)
      if (problem !== undefined) return yield* listenFailed(tcp.listen, problem)
      const opened = yield* TcpEndpoint.make(endpoint, links)
      yield* Effect.acquireRelease(
        Effect.sync(() => endpoints.add(opened)),
        () => Effect.sync(() => endpoints.delete(opened))
      )
      return opened
    })

    return { transport: RaftTransport.of({ open }), address }
  })

/**
 * Listens at `options.listen`. Provides the transport and its address.
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: TcpOptions): Layer.Layer<RaftTransport | ListenAddress, TransportError> =>
  Layer.effectContext(
    Effect.map(make(options), ({ address, transport }) =>
      Context.make(RaftTransport, transport).pipe(Context.add(ListenAddress, address))
    )
  )

const listenFailed = (address: PeerAddress, detail: string) =>
  Effect.fail(new TransportError({ reason: new ListenFailed({ address, detail }) }))

const problemOf = (
  { attributes, clusterName, groupId, nodeId }: EndpointOptions,
  endpoints: ReadonlySet<TcpEndpoint.TcpEndpoint>
): string | undefined => {
  const bytes = HandshakeFrames.Accept.encode({ attributes: attributes ?? {}, introduction: "" }).byteLength
  if (bytes > Handshake.maxBytes / 2) {
    return `the attributes of ${nodeId} take ${bytes} bytes; at most ${Handshake.maxBytes / 2} can be sent to peers`
  }
  return endpointOf({ clusterName, groupId, nodeId }, endpoints) === undefined
    ? undefined
    : `group ${groupId} of node ${nodeId} is open here already; close it first, or give the other one its own groupId`
}

const endpointOf = (
  { clusterName, groupId, nodeId }: HandshakeFrames.ListeningNode,
  endpoints: ReadonlySet<TcpEndpoint.TcpEndpoint>
): TcpEndpoint.TcpEndpoint | undefined =>
  Array.from(endpoints).find(
    ({ identity }) =>
      identity.clusterName === clusterName && identity.groupId === groupId && identity.nodeId === nodeId
  )
