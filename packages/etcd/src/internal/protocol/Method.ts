/** A method of the etcd API: its messages, where it is served, and who may call it. */
import type { CertificateRole } from "@effect-raft/core/CertificateRole"
import * as Table from "./Table.ts"

/** "Stream": the response is a stream. "Duplex": the request is one too. */
export type Kind = "Unary" | "Stream" | "Duplex"

export interface Method<K extends Kind = Kind, Request = unknown, Response = unknown> {
  readonly kind: K
  /** The gRPC service, such as "etcdserverpb.KV". */
  readonly service: string
  /** The codecs are built on first use, because most applications call few methods. */
  readonly request: () => Table.Codec<Request>
  readonly response: () => Table.Codec<Response>
  /** The role that a client's certificate needs. */
  readonly role: CertificateRole | "anyone"
  /** Its paths in the JSON gateway, below `/v3/`. */
  readonly paths: ReadonlyArray<string>
}

/** Any method, for code that passes messages on without reading them. */
export type Any = Method<Kind, object, object>

const once = <A>(make: () => A): (() => A) => {
  let made: A | undefined
  return () => (made ??= make())
}

/** Defines the methods of a gRPC service. */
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
