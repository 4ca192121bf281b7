/** Chooses between TLS and plain text, by the options `tls` and `insecure`. */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import * as Credentials from "./Credentials.ts"

/**
 * How connections are protected: by certificates on both ends, or not at all. Unencrypted connections beyond
 * this host must be requested explicitly.
 */
export type Security =
  | { readonly _tag: "Tls"; readonly credentials: Credentials.Credentials }
  | {
      readonly _tag: "Plain"
      /** Whether connections may leave this host. */
      readonly anywhere: boolean
    }

/** The settings of a listener or a client that select the protection. */
export interface Options {
  readonly tls?: Credentials.TlsFiles | undefined
  readonly insecure?: boolean | undefined
}

const PemPath = OptionSchema.string(
  "the path of a PEM file",
  (text) => text !== "" && !text.includes("-----BEGIN")
)

export const tlsSchema = OptionSchema.struct<Credentials.TlsFiles>()({
  certFile: PemPath,
  keyFile: PemPath,
  caFile: PemPath
})

/** The options that all listeners and clients have. */
export const securityFields = {
  tls: Schema.optional(tlsSchema),
  insecure: Schema.optional(Schema.Boolean)
}

export const makeSecurity = ({
  insecure,
  tls
}: Options): Effect.Effect<Security, Credentials.CredentialsInvalid, Scope.Scope> =>
  tls === undefined
    ? Effect.succeed({ _tag: "Plain", anywhere: insecure === true })
    : Effect.map(Credentials.make(tls), (credentials) => ({ _tag: "Tls", credentials }))

/** Why no connection with this host is allowed; `undefined` if it is. */
export const checkPlainText = (security: Security, host: Host.Host): string | undefined =>
  security._tag === "Tls" || security.anywhere || isLoopback(host)
    ? undefined
    : `${Host.formatHost(host)} is outside this host, and without encryption others could read and change the messages; ` +
      "give this layer the option tls, or insecure: true on a trusted network (for the effect-raft command: --tls-cert or --insecure)"

/**
 * Whether a host is guaranteed to be this host. A name other than `localhost` may resolve to any address.
 */
export const isLoopback = (host: Host.Host): boolean =>
  NetAddress.isIpAddress(host) ? NetAddress.isLoopback(host) : host === "localhost"
