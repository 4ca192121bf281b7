/**
 * Which requests a client may send, by the role of its certificate. Without TLS, every client may send all of them.
 *
 * The check comes before the routes, so it includes those that a program adds to the API, such as the dashboard's.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { Forbidden } from "@effect-raft/core/RaftError"
import * as Function from "effect/Function"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Failures from "./Failures.ts"

/** The methods that change nothing. */
export const safeMethods: ReadonlyArray<string> = ["GET", "HEAD", "OPTIONS"]

/** Paths on which the other methods need less than the role `operator`. */
const paths: ReadonlyArray<readonly [path: RegExp, needed: CertificateRole.CertificateRole]> = [
  [/^\/machine\/(query|subscription)$/, "reader"],
  [/^\/(kv|leases)(\/|$)/, "writer"],
  [/^\/(txn|machine\/command)$/, "writer"]
]

/** The role that a request needs. */
export const neededRole = (method: string, path: string): CertificateRole.CertificateRole =>
  safeMethods.includes(method) ? "reader" : (paths.find(([pattern]) => pattern.test(path))?.[1] ?? "operator")

/** Whether a request certainly changes nothing. Only of such a request may a layer around the handler say "no effect" afterwards. */
export const isRead = (method: string, url: string): boolean =>
  neededRole(method, url.slice(0, url.search(/[?#]|$/))) === "reader"

/** Whether clients need no certificate for this path: Kubernetes has none for its probes. The answers only say whether the node is well. */
export const isProbe = (path: string): boolean => path === "/livez" || path === "/readyz"

/** The part of Node's `TLSSocket` that is needed. This package does not depend on Node. */
interface TlsSocket {
  readonly authorized: boolean
  readonly getPeerX509Certificate: () =>
    | (CertificateRole.Certificate & { readonly validToDate: Date })
    | undefined
  readonly getX509Certificate: () => CertificateRole.Certificate | undefined
}

const socketOf = ({ source }: HttpServerRequest): TlsSocket | undefined => {
  const { socket } = source as { readonly socket?: Partial<TlsSocket> }
  return socket?.getPeerX509Certificate === undefined ? undefined : (socket as TlsSocket)
}

/** Finds the role of a request's client; `undefined` without TLS, `null` if its certificate has none or has expired. */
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

/** Returns the response to a request that its client may not send; `undefined` for others. */
export const make = (roleOf: CertificateRole.RoleOf) => {
  const roleOfClient = roles(roleOf)
  return (request: HttpServerRequest, path: string): HttpServerResponse.HttpServerResponse | undefined => {
    const role = roleOfClient(request)
    if (role === undefined || isProbe(path)) return undefined
    // Over a WebSocket, a client can send anything.
    const isSocket = request.headers["upgrade"]?.toLowerCase() === "websocket"
    const needed = isSocket ? "operator" : neededRole(request.method, path)
    if (role !== null && CertificateRole.includes(role, needed)) return undefined
    const body = Failures.forbidden(new Forbidden({ role, needed }))
    if (role !== null) return HttpServerResponse.jsonUnsafe(body, { status: 403 })
    // The next connection may have a renewed certificate.
    const message = `${body.message}. A certificate loses its role when it expires`
    return HttpServerResponse.jsonUnsafe(
      { ...body, message },
      { status: 403, headers: { connection: "close" } }
    )
  }
}
