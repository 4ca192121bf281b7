/**
 * The HTTP server of a node. With certificates it uses HTTPS, and clients need a certificate too.
 */
import { constants } from "node:crypto"
import * as Http from "node:http"
import * as Https from "node:https"
import type { AddressInfo, Socket } from "node:net"
import { TLSSocket } from "node:tls"
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { NodeId } from "@effect-raft/core/Identity"
import * as Monotonic from "@effect-raft/core/Monotonic"
import { ListenFailed, TransportError } from "@effect-raft/core/RaftTransport"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import * as Tls from "@effect-raft/transport-tcp/Tls"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeHttpServerRequest from "@effect/platform-node/NodeHttpServerRequest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Function from "effect/Function"
import type * as Scope from "effect/Scope"
import type { ServeError } from "effect/http/HttpServerError"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Host from "effect/net/Host"
import * as ClientMemory from "../ClientMemory.ts"
import * as HttpMemory from "./HttpMemory.ts"
import type { Rules } from "./Rules.ts"
import type { Settings } from "./Settings.ts"

/** The time limit for open requests when the node stops. */
const shutdownMillis = 2_000

/** The time limit for the TLS handshake. */
const handshakeMillis = 5_000

/** The time limit for receiving a complete request. */
const requestMillis = 60_000

/** How long a client may read nothing of its response. */
const defaultStallMillis = 60_000

/** The memory for all clients, see HttpMemory. */
const defaultMaxHeldBytes = ClientMemory.atMost(256 * 1024 * 1024)

/** How long a connection above the limit stays open, until it gets its 503. */
const excessMillis = 5_000

/**
 * How long a connection must be idle before a new one may evict it. HTTP cannot tell a client that a request which crosses
 * the closing had no effect, so a connection that is in regular use stays.
 */
const minIdleMillis = 5_000

export interface Options
  extends
    Pick<Settings, "keepAliveTimeoutMillis" | "listen">,
    Partial<Pick<Settings, "maxConnections" | "maxHeldBytes" | "tls">> {
  /** The role that the route of a request needs. */
  readonly roleFor: (request: HttpServerRequest.HttpServerRequest) => Rules["role"]
  /**
   * A connection is closed if its client reads nothing of a response for this time, or for a tenth of it if others need the
   * memory. Default: 60,000.
   */
  readonly stallTimeoutMillis?: number
  /** The node to which the certificate must belong. Default: any. */
  readonly nodeId?: string | undefined
}

/** The response to all requests of a refused connection, except probes; `undefined` for other connections. */
type Refuse = (socket: Socket) => Effect.Effect<HttpServerResponse.HttpServerResponse> | undefined

/** Listens until the scope closes. */
export const make = Effect.fnUntraced(function* (options: Options) {
  const { keepAliveTimeoutMillis, listen, tls } = options
  const warn = TcpTransport.makeRateLimitedWarning()
  const warnNow = Effect.runForkWith(yield* Effect.context())
  const say = (message: string) => void warnNow(warn(message))
  const cannotListen = (detail: string) =>
    new TransportError({
      reason: new ListenFailed({
        connectionsFrom: "HTTP clients",
        address: Host.formatHostPort(listen),
        detail
      })
    })
  const settings = {
    keepAliveTimeout: keepAliveTimeoutMillis,
    headersTimeout: requestMillis,
    requestTimeout: requestMillis,
    // No other protocol is served, and Node's timeouts do not apply to an upgraded connection.
    shouldUpgradeCallback: () => false
  }
  const node =
    tls === undefined
      ? Http.createServer(settings)
      : yield* Effect.mapError(makeHttps(settings, tls, options.nodeId, say), ({ message }) =>
          cannotListen(message)
        )
  node.timeout = options.stallTimeoutMillis ?? defaultStallMillis
  const withinMemory = HttpMemory.make({
    maxBytes: options.maxHeldBytes ?? defaultMaxHeldBytes,
    patienceMillis: node.timeout / 10,
    say
  })
  const refuseExcess = bound(
    node,
    options.maxConnections ?? TcpTransport.maxConnections("clients"),
    yield* Clock.Clock,
    say
  )
  const server = yield* NodeHttpServer.make(() => node, {
    host: Host.formatHost(listen.host),
    port: listen.port,
    gracefulShutdownTimeout: shutdownMillis
  }).pipe(
    Effect.mapError(({ cause }: ServeError) => {
      const detail =
        (cause as NodeJS.ErrnoException).code === "EADDRINUSE" ? "the port is in use" : String(cause)
      return cannotListen(detail)
    })
  )
  const roleOf = yield* CertificateRole.RoleOf
  // Once for each connection, because it takes longer than a request.
  const proofOf = Function.memoize((socket: TLSSocket) => Tls.proofOf(socket, roleOf))
  const refuseDistrusted: Refuse = (socket) => {
    const distrust = socket instanceof TLSSocket ? proofOf(socket).distrust : undefined
    return distrust === undefined ? undefined : refusalOf(distrust, socket.remoteAddress, warn)
  }
  const serve = <E>(
    app: Effect.Effect<
      HttpServerResponse.HttpServerResponse,
      E,
      HttpServerRequest.HttpServerRequest | Scope.Scope
    >
  ): Effect.Effect<void, never, Scope.Scope> =>
    server.serve(
      Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
        const { socket } = NodeHttpServerRequest.toIncomingMessage(request)
        const role = options.roleFor(request)
        // A node that refused its probes would be restarted.
        const refusal = role === "anyone" ? undefined : (refuseDistrusted(socket) ?? refuseExcess(socket))
        return refusal ?? withinMemory(request, role !== "reader", app)
      })
    )
  return { port: (node.address() as AddressInfo).port, serve }
})

/**
 * Serves at most `max` connections. A further one evicts the one that has been idle longest. If there is none, an eighth
 * more are accepted and get a 503; all others are closed.
 */
const bound = (
  server: Http.Server,
  max: number,
  clock: Clock.Clock,
  say: (message: string) => void
): Refuse => {
  const excess = new WeakSet<Socket>()
  const message =
    `This node serves ${max} HTTP connections at a time, and all are in use. Close idle ones, use another node, ` +
    "or raise the limit of open files (ulimit -n) and restart the node"
  const served = new Map<Socket, { requests: number; usedMillis: number }>()
  const evictIdlest = (): boolean => {
    let idlest: Socket | undefined
    let oldestMillis = Monotonic.millisOf(clock) - minIdleMillis
    for (const [socket, { requests, usedMillis }] of served) {
      if (requests > 0 || usedMillis >= oldestMillis) continue
      idlest = socket
      oldestMillis = usedMillis
    }
    return idlest !== undefined && served.delete(idlest.destroy())
  }
  server.on("request", ({ socket }, response) => {
    const use = served.get(socket)
    if (use === undefined) return
    use.requests += 1
    response.on("close", () => {
      use.requests -= 1
      use.usedMillis = Monotonic.millisOf(clock)
    })
  })
  server.on(server instanceof Https.Server ? "secureConnection" : "connection", (socket: Socket) => {
    if (served.size < max || evictIdlest()) {
      served.set(socket, { requests: 0, usedMillis: Monotonic.millisOf(clock) })
      socket.once("close", () => served.delete(socket))
      return
    }
    excess.add(socket)
    socket.setTimeout(excessMillis)
    say(message)
  })
  server.maxConnections = max + Math.ceil(max / 8)
  server.on("drop", () => say(message))
  const refusal = HttpServerResponse.jsonUnsafe(
    { error: "Unavailable", message, outcome: "none", reason: "TooManyConnections" },
    { status: 503, headers: { "retry-after": "1", connection: "close" } }
  )
  return (socket) => (excess.has(socket) ? Effect.succeed(refusal) : undefined)
}

const describe = (error: Error): string => {
  if ("code" in error && error.code === "ERR_SSL_HTTP_REQUEST") return "it uses http: on a port for https:"
  // OpenSSL's message is a path through its sources; the reason alone is in a field of its own.
  return "reason" in error ? String(error.reason) : error.message
}

const withoutRole =
  "The certificate of this node has no role, so clients whose certificates have none may change everything (docs/guides/tls.md)"

const makeHttps = Effect.fnUntraced(function* (
  settings: Http.ServerOptions,
  files: Tls.TlsFiles,
  nodeId: string | undefined,
  say: (message: string) => void
) {
  const credentials = yield* Tls.make(files)
  const problem = nodeId === undefined ? undefined : credentials.requireNode(NodeId.make(nodeId))
  if (problem !== undefined) return yield* new Tls.CredentialsInvalid({ detail: problem })
  if (credentials.roleOf(credentials.certificate()) === undefined) yield* Effect.logWarning(withoutRole)
  let pem = credentials.pem()
  const options = {
    requestCert: true,
    // The connection stays open, so that the client gets the reason.
    rejectUnauthorized: false,
    minVersion: "TLSv1.3",
    handshakeTimeout: handshakeMillis,
    // With a ticket, a client could connect again without its certificate, also when that has expired.
    secureOptions: constants.SSL_OP_NO_TICKET
  } as const
  const server = Https.createServer({ ...pem, ...options, ...settings })
  server.prependListener("connection", () => {
    if (credentials.pem() === pem) return
    pem = credentials.pem()
    server.setSecureContext({ ...pem, ...options })
  })
  server.prependListener("secureConnection", credentials.supervise)
  server.on("tlsClientError", (error, { remoteAddress }) => {
    say(`No TLS connection with a client at ${remoteAddress}: ${describe(error)}`)
  })
  return server
})

const refusalOf = (
  distrust: string,
  host: string | undefined,
  warn: (message: string) => Effect.Effect<void>
) =>
  Effect.as(
    warn(`Refused a client at ${host}: ${distrust}`),
    HttpServerResponse.jsonUnsafe(
      { error: "ClientRefused", message: `This client is refused: ${distrust}`, outcome: "none" },
      { status: 403 }
    )
  )
