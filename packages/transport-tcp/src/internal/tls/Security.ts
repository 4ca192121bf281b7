/**
 * Chooses between TLS and plain text for a listener or a client, according to its options `tls` and
 * `insecure`. Without either, only loopback addresses are allowed, so that unencrypted traffic never leaves
 * the host by accident.
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"
import type { CredentialsInvalid, TlsFiles } from "./CredentialFiles.ts"
import * as Credentials from "./Credentials.ts"

/** How connections are protected: by certificates on both ends, or not at all. */
export type Security =
  | { readonly _tag: "Tls"; readonly credentials: Credentials.Credentials }
  | {
      readonly _tag: "Plain"
      /** Whether unencrypted connections may leave this host, which the option `insecure` allows. */
      readonly anywhere: boolean
    }

/** The settings of a listener or a client that select the protection. */
export interface Options {
  readonly tls?: TlsFiles | undefined
  readonly insecure?: boolean | undefined
}

/** Rejects the contents of a PEM file, which Node's own TLS options would take instead of a path. */
const PemPath = OptionSchema.string(
  "the path of a PEM file",
  (text) => text !== "" && !text.includes("-----BEGIN")
)

export const tlsSchema = OptionSchema.struct<TlsFiles>()({
  certFile: PemPath,
  keyFile: PemPath,
  caFile: PemPath
})

/** The Schemas of `Options`, which listeners and clients spread into the Schemas of their own options. */
export const securityFields = {
  tls: Schema.optional(tlsSchema),
  insecure: Schema.optional(Schema.Boolean)
}

/**
 * With `tls`, reads the files, and keeps reloading them until the Scope closes. `insecure` never turns TLS
 * off.
 */
export const makeSecurity = ({
  insecure,
  tls
}: Options): Effect.Effect<Security, CredentialsInvalid, Scope.Scope> =>
  tls === undefined
    ? Effect.succeed({ _tag: "Plain", anywhere: insecure === true })
    : Effect.map(Credentials.make(tls), (credentials) => ({ _tag: "Tls", credentials }))

/**
 * Returns why we must not listen on `host` or dial it, because plain text would leave this host. Returns
 * `undefined` if it is allowed.
 */
export const checkPlainText = (security: Security, host: Host.Host): string | undefined => {
  if (security._tag === "Tls" || security.anywhere || isLoopback(host)) return undefined
  return (
    `${Host.formatHost(host)} is outside this host, and without encryption others could read and change the messages; ` +
    "give this layer the option tls, or insecure: true on a trusted network (for the effect-raft CLI: --tls-cert or --insecure)"
  )
}

/**
 * Whether `host` is certain to be a loopback address. A name other than `localhost` may resolve to any
 * address.
 */
export const isLoopback = (host: Host.Host): boolean =>
  NetAddress.isIpAddress(host) ? NetAddress.isLoopback(host) : host === "localhost"
