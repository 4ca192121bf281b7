/**
 * Checks that the role in a client's TLS certificate, such as `reader` or `operator`, is enough for the route
 * that it requests. `Guard.ts` does this before the handler runs, and a client that lacks the role gets 403.
 * Without TLS there are no roles, and every client passes this check.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { Forbidden } from "@effect-raft/core/RaftError"
import * as Function from "effect/Function"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as ApiError from "./ApiError.ts"
import type { Rules } from "./Rules.ts"

/** The part of Node's `TLSSocket` that we use. */
export interface TlsSocket {
  /** Whether the handshake has found the client's certificate to be trusted. */
  readonly authorized: boolean
  /** The client's certificate. */
  readonly getPeerX509Certificate: () =>
    | (CertificateRole.Certificate & { readonly validToDate: Date })
    | undefined
  /** The server's own certificate. */
  readonly getX509Certificate: () => CertificateRole.Certificate | undefined
}

/** The socket of a request, or `undefined` if its connection does not use TLS. */
export const tlsSocketOf = ({ source }: HttpServerRequest): TlsSocket | undefined => {
  const { socket } = source as { readonly socket?: Partial<TlsSocket> }
  return socket?.getPeerX509Certificate === undefined ? undefined : (socket as TlsSocket)
}

/**
 * Returns a function that finds the role of a request's client. That role is `undefined` without TLS. It is
 * `null` if the client has no permissions, because its certificate is missing, untrusted or expired, or lacks
 * a role although the server's has one (see `CertificateRole.ofPeer`).
 */
export const roles = (roleOf: CertificateRole.RoleOf) => {
  // Reading the certificates takes longer than serving a request, so we do it once for each connection.
  const grantOf = Function.memoize((socket: TlsSocket) => {
    const certificate = socket.authorized ? socket.getPeerX509Certificate() : undefined
    const role = CertificateRole.ofPeer(certificate, socket.getX509Certificate(), roleOf)
    return { role, expiresMillis: certificate?.validToDate.getTime() ?? Infinity }
  })
  return (request: HttpServerRequest): CertificateRole.CertificateRole | null | undefined => {
    const socket = tlsSocketOf(request)
    if (socket === undefined) return undefined
    const { expiresMillis, role } = grantOf(socket)
    // A connection can outlive its certificate. We read the system's clock instead of Effect's `Clock`,
    // because that is the clock by which OpenSSL has checked the certificate in the handshake.
    return Date.now() > expiresMillis ? null : role
  }
}

/**
 * Returns the 403 for a request that a client with this `role` may not send, and otherwise `undefined`.
 * `role` is as found by {@link roles}.
 */
export const checkRole = (
  request: HttpServerRequest,
  role: CertificateRole.CertificateRole | null | undefined,
  routeNeeds: Rules["role"]
): HttpServerResponse.HttpServerResponse | undefined => {
  if (role === undefined || routeNeeds === "anyone") return undefined
  // Opening a WebSocket is a GET, but afterwards the client can send anything over it. So that needs the role
  // `operator`, whatever the route says.
  const opensWebSocket = request.headers["upgrade"]?.toLowerCase() === "websocket"
  const needed = opensWebSocket ? "operator" : routeNeeds
  if (role !== null && CertificateRole.includes(role, needed)) return undefined
  const { message } = new Forbidden({ role, needed })
  const body: typeof ApiError.Forbidden.Type = { error: "Forbidden", message, outcome: "none", role, needed }
  if (role !== null) return HttpServerResponse.jsonUnsafe(body, { status: 403 })
  // The certificate may have expired. Close the connection, so that the client can present a renewed one on
  // its next connection.
  return HttpServerResponse.jsonUnsafe(
    { ...body, message: `${message}. A certificate loses its role when it expires` },
    { status: 403, headers: { connection: "close" } }
  )
}
