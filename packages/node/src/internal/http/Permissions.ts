/**
 * Which requests a client may send, by the role of its certificate. Without TLS, every client may send all of
 * them.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { Forbidden } from "@effect-raft/core/RaftError"
import * as Function from "effect/Function"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as ApiError from "./ApiError.ts"
import type { Rules } from "./Rules.ts"

/** The part of Node's `TLSSocket` that is needed. */
export interface TlsSocket {
  readonly authorized: boolean
  readonly getPeerX509Certificate: () =>
    | (CertificateRole.Certificate & { readonly validToDate: Date })
    | undefined
  readonly getX509Certificate: () => CertificateRole.Certificate | undefined
}

export const socketOf = ({ source }: HttpServerRequest): TlsSocket | undefined => {
  const { socket } = source as { readonly socket?: Partial<TlsSocket> }
  return socket?.getPeerX509Certificate === undefined ? undefined : (socket as TlsSocket)
}

/**
 * Finds the role of a request's client; `undefined` without TLS, `null` if its certificate has none or has
 * expired.
 */
export const roles = (roleOf: CertificateRole.RoleOf) => {
  // Once for each connection, because it takes longer than a request.
  const grantAt = Function.memoize((socket: TlsSocket) => {
    const certificate = socket.authorized ? socket.getPeerX509Certificate() : undefined
    const role = CertificateRole.ofPeer(certificate, socket.getX509Certificate(), roleOf)
    return { role, expiresMillis: certificate?.validToDate.getTime() ?? Infinity }
  })
  return (request: HttpServerRequest): CertificateRole.CertificateRole | null | undefined => {
    const socket = socketOf(request)
    if (socket === undefined) return undefined
    const { expiresMillis, role } = grantAt(socket)
    // The clock by which OpenSSL has checked the handshake.
    return Date.now() > expiresMillis ? null : role
  }
}

/** The response to a request that a client with this role may not send; `undefined` for others. */
export const checkRole = (
  request: HttpServerRequest,
  role: CertificateRole.CertificateRole | null | undefined,
  routeNeeds: Rules["role"]
): HttpServerResponse.HttpServerResponse | undefined => {
  if (role === undefined || routeNeeds === "anyone") return undefined
  // Over a WebSocket, a client can send anything.
  const needed = request.headers["upgrade"]?.toLowerCase() === "websocket" ? "operator" : routeNeeds
  if (role !== null && CertificateRole.includes(role, needed)) return undefined
  const { message } = new Forbidden({ role, needed })
  const body: typeof ApiError.Forbidden.Type = { error: "Forbidden", message, outcome: "none", role, needed }
  if (role !== null) return HttpServerResponse.jsonUnsafe(body, { status: 403 })
  // The next connection may have a renewed certificate.
  return HttpServerResponse.jsonUnsafe(
    { ...body, message: `${message}. A certificate loses its role when it expires` },
    { status: 403, headers: { connection: "close" } }
  )
}
