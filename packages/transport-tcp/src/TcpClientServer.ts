/**
 * Listens for remote clients and checks each connection.
 *
 * The connections of clients that do not complete the handshake, send nothing, or do not read are closed.
 *
 * @since 0.1.0
 */
import { type ClientListener, RaftClientListener } from "@effect-raft/core/RaftClientTransport"
import type { TransportError } from "@effect-raft/core/RaftTransport"
import type { PeerAddress } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { toBytes, toMillis } from "@effect-raft/core/unstable"
import type * as ByteSize from "effect/ByteSize"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import * as ClientConnections from "./internal/clients/ClientConnections.ts"
import * as ConnectionLimit from "./internal/net/ConnectionLimit.ts"
import * as Listener from "./internal/net/Listener.ts"
import type { TlsFiles } from "./internal/tls/Credentials.ts"

/**
 * Settings of a listener; all but `listen` have a default.
 *
 * @category models
 * @since 0.1.0
 */
export interface Options {
  /** Where to listen for clients: "127.0.0.1:7201", "[::1]:7201". Port 0 takes any free port. */
  readonly listen: PeerAddress
  /**
   * The address at which clients reach the listener, to which other nodes redirect them. Default: the address of
   * `listen`, unless that stands for every address of the machine. Port 0 stands for the port at which it listens.
   */
  readonly address?: PeerAddress | undefined
  /** The node's certificate; clients must present one too. Without it connections are not encrypted. */
  readonly tls?: TlsFiles | undefined
  /** Whether connections without `tls` may leave this machine. Default: false. */
  readonly insecure?: boolean | undefined
  /** Larger answers fail with `AnswerTooLarge`. Default: 16 MiB. */
  readonly maxAnswerBytes?: ByteSize.Input | undefined
  /**
   * A further connection evicts the one that has been idle longest, or is closed if all have calls or subscriptions.
   * Default: 10,000, or an eighth of the files that the process may open.
   */
  readonly maxConnections?: number | undefined
  /** Time limit for the handshake. Default: 5 seconds. */
  readonly handshakeTimeout?: Duration.Input | undefined
  /**
   * A connection is closed when the client sends nothing, or reads none of its answers, for this long. Idle clients
   * send pings. Default: 15 seconds.
   */
  readonly idleTimeout?: Duration.Input | undefined
  /** While this many bytes of answers to one client are unsent, its further queries wait. Default: 1 MiB. */
  readonly maxUnsentBytes?: ByteSize.Input | undefined
  /**
   * While this many bytes of answers to all clients together are unsent, queries fail with `Overloaded`, and commands
   * with large replies with `OutcomeUnknown`. One client may take an eighth. Default: 256 MiB.
   */
  readonly maxTotalUnsentBytes?: ByteSize.Input | undefined
  /**
   * Limit for the incomplete frames of all clients together. Above it the connection with the largest one is closed.
   * Default: 64 MiB.
   */
  readonly maxUnfinishedBytes?: ByteSize.Input | undefined
}

const mebibyte = 1024 * 1024

const settingsOf = Effect.fnUntraced(function* (options: Options) {
  return {
    ...options,
    maxConnections: options.maxConnections ?? ConnectionLimit.maxConnections("clients"),
    maxAnswerBytes: yield* toBytes("maxAnswerBytes", options.maxAnswerBytes, 16 * mebibyte),
    handshakeTimeoutMillis: yield* toMillis("handshakeTimeout", options.handshakeTimeout ?? "5 seconds"),
    silenceMillis: yield* toMillis("idleTimeout", options.idleTimeout ?? "15 seconds"),
    maxUnsentBytes: yield* toBytes("maxUnsentBytes", options.maxUnsentBytes, mebibyte),
    maxTotalUnsentBytes: yield* toBytes("maxTotalUnsentBytes", options.maxTotalUnsentBytes, 256 * mebibyte),
    maxUnfinishedBytes: yield* toBytes("maxUnfinishedBytes", options.maxUnfinishedBytes, 64 * mebibyte)
  }
})

/**
 * The address at which the node listens for clients, with the actual port if port 0 was requested.
 *
 * @category services
 * @since 0.1.0
 */
export class ClientAddress extends Context.Service<ClientAddress, PeerAddress>()(
  "@effect-raft/transport-tcp/ClientAddress"
) {}

/**
 * A listener for clients.
 *
 * @category models
 * @since 0.1.0
 */
export interface TcpClientServer {
  readonly listener: ClientListener
  /** The address at which it listens. */
  readonly address: PeerAddress
}

/**
 * Listens until the scope closes.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make: (
  options: Options
) => Effect.Effect<TcpClientServer, InvalidOptions | TransportError, Scope.Scope> = Effect.fnUntraced(
  function* (options) {
    const settings = yield* settingsOf(options)
    const { address, memory, security, serve, warn } = yield* Listener.make({
      ...settings,
      connectionsFrom: "clients",
      acceptsPlaintext: true,
      maxHeldBytes: settings.maxUnfinishedBytes
    })
    const connections = yield* ClientConnections.make({ ...settings, memory, warn })
    yield* serve((accepted) => ClientConnections.accept(connections, accepted))
    const reportCertificate = (nodeId: NodeId): Effect.Effect<void> => {
      const problem = security._tag === "Tls" ? security.credentials.requireNode(nodeId) : undefined
      return problem === undefined
        ? Effect.void
        : Effect.logError(`Clients will refuse this node: ${problem}`)
    }
    const listener: ClientListener = {
      address:
        options.address?.replace(/:0$/, address.slice(address.lastIndexOf(":"))) ??
        (isEveryAddress(address) ? null : address),
      authenticateWith: (authenticate) => void (connections.authenticate = authenticate),
      serve: (service) =>
        Effect.andThen(
          reportCertificate(service.handshake().nodeId),
          ClientConnections.serve(connections, service)
        )
    }
    return { listener, address }
  }
)

const isEveryAddress = (address: PeerAddress): boolean => {
  const parsed = Host.hostPortFromString(address)
  if (Result.isFailure(parsed)) return false
  const { host } = parsed.success
  return NetAddress.isIpAddress(host) && NetAddress.isUnspecified(host)
}

/**
 * Listens at `options.listen` for the clients of every node that is provided with this layer.
 *
 * @example
 * ```ts
 * import { TcpClientServer } from "@effect-raft/transport-tcp"
 *
 * const clients = TcpClientServer.layer({ listen: "127.0.0.1:7201", maxAnswerBytes: "4 MiB" })
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: Options): Layer.Layer<ClientAddress, InvalidOptions | TransportError> =>
  Layer.effectContext(
    Effect.map(make(options), ({ address, listener }) =>
      Context.make(ClientAddress, address).pipe(Context.add(RaftClientListener, listener))
    )
  )
