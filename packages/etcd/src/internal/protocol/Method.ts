/**
 * Describes one method of the etcd API: its messages, where it is served, and who may call it. `Methods.ts`
 * lists all methods in this form, for both the server and `EtcdClient`.
 */
import type { CertificateRole } from "@effect-raft/core/CertificateRole"
import * as Table from "./Table.ts"

/**
 * How many messages a call has:
 *
 * - "Unary": one request and one response.
 * - "Stream": one request, and a stream of responses.
 * - "Duplex": a stream of requests, and a stream of responses.
 */
export type Kind = "Unary" | "Stream" | "Duplex"

export interface Method<K extends Kind = Kind, Request = unknown, Response = unknown> {
  readonly kind: K
  /** The gRPC service, such as "etcdserverpb.KV". */
  readonly service: string
  /**
   * `request` and `response` return the codecs of the two messages. Each is built on first use, because most
   * applications call only a few methods.
   */
  readonly request: () => Table.Codec<Request>
  readonly response: () => Table.Codec<Response>
  /**
   * The least role that a client's certificate must have, if the server uses TLS. With "anyone", a client
   * needs no valid certificate at all. This is separate from the users and roles of etcd's service Auth,
   * which the handlers check.
   */
  readonly role: CertificateRole | "anyone"
  /** The method's paths in the JSON gateway, below `/v3/`. A method without any is served only by gRPC. */
  readonly paths: ReadonlyArray<string>
}

/** Any method, for code that passes messages on without reading them. */
export type Any = Method<Kind, object, object>

/** Returns a function that calls `make` the first time, and returns that same result from then on. */
const once = <A>(make: () => A): (() => A) => {
  let made: A | undefined
  return () => {
    made ??= make()
    return made
  }
}

/**
 * Returns a function that defines methods of the gRPC service `service`, all of the given kind:
 *
 * ```text
 * const kv = Method.of("etcdserverpb.KV")
 * const Put = kv(PutRequest, PutResponse, "writer", "kv/put")
 * ```
 */
export const of =
  <K extends Kind = "Unary">(service: string, kind: K = "Unary" as K) =>
  <Request, Response>(
    request: Table.Type<Request | undefined>,
    response: Table.Type<Response | undefined>,
    role: Method["role"],
    ...paths: ReadonlyArray<string>
  ): Method<K, Request, Response> => ({
    kind,
    service,
    request: once(() => Table.codec(request)),
    response: once(() => Table.codec(response)),
    role,
    paths
  })
