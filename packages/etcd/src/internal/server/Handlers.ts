/** What gRPC and the JSON gateway call. */
import type { Caller } from "@effect-raft/core/Caller"
import type { CertificateRole } from "@effect-raft/core/CertificateRole"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { EtcdError } from "../protocol/EtcdError.ts"
import type { Methods, Name, Request, ResponseInit } from "../protocol/Methods.ts"
import type { Account } from "./Memory.ts"

/** What is known about the client of a connection. */
export interface Peer {
  /** For each call, from its first byte. */
  readonly openAccount: () => Account
  /** Its IP address. */
  readonly address?: string | undefined
  /** The role of its certificate; `undefined` without TLS. */
  readonly role?: CertificateRole | undefined
  /** The owner of its certificate. */
  readonly owner?: Caller | undefined
  /** Why only its health checks are answered. */
  readonly refusal?: EtcdError | undefined
}

export interface Call extends Peer {
  /** For results that a handler keeps while it waits. It is closed when the call ends. */
  readonly account: Account
  /** From `Authenticate`. */
  readonly token: string | undefined
  /** Whether the call must fail when the node has had no leader for some time. */
  readonly requiresLeader: boolean
  /** Whether another node has sent it to this one as the leader. */
  readonly isForwarded: boolean
}

export type Handler<N extends Name> = {
  readonly Unary: (request: Request<N>, call: Call) => Effect.Effect<ResponseInit<N>, EtcdError>
  readonly Stream: (request: Request<N>, call: Call) => Stream.Stream<ResponseInit<N>, EtcdError>
  readonly Duplex: (
    requests: Stream.Stream<Request<N>, EtcdError>,
    call: Call
  ) => Stream.Stream<ResponseInit<N>, EtcdError>
}[Methods[N]["kind"]]

export type Handlers<Names extends Name = Name> = { readonly [N in Names]: Handler<N> }

/** A method as the protocols see it. A stream gets its requests as a stream, also if there is only one. */
export type Route =
  | { readonly unary: (request: object, call: Call) => Effect.Effect<object, EtcdError> }
  | {
      /**
       * `send` runs in the fiber of the handler. Whatever it emits passes a queue, which costs more than a
       * small response.
       */
      readonly stream: <A>(
        requests: Stream.Stream<object, EtcdError>,
        call: Call,
        send: (responses: Stream.Stream<object, EtcdError>) => Stream.Stream<A, EtcdError>
      ) => Stream.Stream<A, EtcdError>
    }

export type Routes = Readonly<Record<Name, Route>>

/**
 * etcd's limit: 1.5 MiB for a command, and space for its framing. A larger command is refused by the store.
 */
export const maxRequestBytes = 2 * 1024 * 1024

/** The header by which a node marks a call that it forwards. */
export const forwardedHeader = "effect-raft-forwarded"

/** The size of a request's headers after decompression, for its account. */
export const countHeaderBytes = (headers: NodeJS.Dict<string | ReadonlyArray<string>>): number =>
  Object.keys(headers).reduce((bytes, name) => bytes + name.length + String(headers[name]).length, 0)
