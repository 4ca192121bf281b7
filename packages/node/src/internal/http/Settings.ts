/**
 * The options of a node's HTTP server. `resolve` validates them and turns them into `Settings` before the
 * server is started. An invalid option fails with `InvalidOptions`.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { OptionSchema } from "@effect-raft/core/unstable"
import type * as Tls from "@effect-raft/transport-tcp/Tls"
import { isLoopback, securityFields } from "@effect-raft/transport-tcp/unstable"
import type * as ByteSize from "effect/ByteSize"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Host from "effect/net/Host"
import * as NetAddress from "effect/net/NetAddress"

/**
 * The address and the limits of an HTTP server.
 *
 * @since 0.1.0
 * @category options
 */
export interface Options {
  /** The address to listen on, such as "127.0.0.1:7101". */
  readonly listen: string
  /**
   * The URL for clients and other nodes. Required if `listen` is a wildcard address. Default: derived from
   * `listen`.
   */
  readonly url?: string | undefined
  /**
   * Host names that clients use, besides the host in `url`, `localhost` and IP addresses. Requests for other
   * hosts get 403.
   */
  readonly allowedHosts?: ReadonlyArray<string> | undefined
  /**
   * How long an idle connection stays open. Make it longer than the load balancer's idle timeout. Default: 75
   * seconds.
   */
  readonly keepAliveTimeout?: Duration.Input | undefined
  /**
   * How many connections may be open. At the limit, a new connection evicts one that has been idle for 5
   * seconds, or gets 503 if there is none. Default: an eighth of the process's open file limit, at most
   * 10,000.
   */
  readonly maxConnections?: number | undefined
  /**
   * The memory for request bodies in flight and for unread responses, across all connections. At the limit,
   * large requests get 503. Default: 256 MiB, or a sixteenth of the memory if that is less.
   */
  readonly maxHeldBytes?: ByteSize.Input | undefined
}

/**
 * How connections are protected.
 *
 * @since 0.1.0
 * @category options
 */
export interface Security {
  /**
   * The certificate of this process. The other end must present one too. Default: connections are not
   * encrypted.
   */
  readonly tls?: Tls.TlsFiles | undefined
  /**
   * Whether connections without `tls` may leave this host, and whether the certificate in `tls` may lack a
   * role. Default: false.
   */
  readonly insecure?: boolean | undefined
}

const isHttpUrl = (text: string): boolean => /^https?:$/.test(URL.parse(text)?.protocol ?? "")

const expectedUrl = 'the URL at which clients reach this node, such as "https://db-1:7101"'

/**
 * Validates `Options`. `tls` and `insecure` are separate, because a node shares them between all its ports.
 */
export const schema = OptionSchema.struct<Options>()({
  listen: OptionSchema.string('an address such as "127.0.0.1:7101"', (text) =>
    Result.isSuccess(Host.hostPortFromString(text))
  ),
  url: Schema.optional(OptionSchema.string(expectedUrl, isHttpUrl)),
  allowedHosts: OptionSchema.withDefault(Schema.Array(Schema.String), []),
  keepAliveTimeoutMillis: OptionSchema.duration("75 seconds"),
  maxConnections: Schema.optional(OptionSchema.Count),
  maxHeldBytes: Schema.optional(OptionSchema.Bytes)
})

const schemaWithSecurity = OptionSchema.struct<Options & Security>()({ ...schema.fields, ...securityFields })

export type Settings = Effect.Success<ReturnType<typeof resolve>>

/**
 * Validates each option, and then the two rules that involve several: a server without TLS must be local
 * unless `insecure` is set, and one on a wildcard address needs a `url`.
 */
export const resolve = Effect.fnUntraced(function* (given: Options & Security) {
  const { url, ...options } = yield* OptionSchema.decode(schemaWithSecurity, given, "http")
  const { insecure = false, tls } = options
  const listen = Host.hostPortFromStringUnsafe(options.listen)
  if (tls === undefined && !insecure && !isLoopback(listen.host)) {
    const detail = `invalid value "${options.listen}": expected a loopback address. Set tls, or insecure if the network can be trusted`
    return yield* new InvalidOptions({ option: "http.listen", detail })
  }
  // A wildcard such as 0.0.0.0 does not say at which address clients can reach the server.
  const isWildcard = NetAddress.isIpAddress(listen.host) && NetAddress.isUnspecified(listen.host)
  if (url === undefined && isWildcard)
    return yield* new InvalidOptions({ option: "http.url", detail: `missing; expected ${expectedUrl}` })
  const scheme = tls === undefined ? "http" : "https"
  return {
    ...options,
    listen,
    /** The server's URL. It takes the actual port, because the system picks one if `listen` has port 0. */
    urlAt: (port: number): string =>
      url ?? `${scheme}://${Host.formatHostPort(Host.hostPortUnsafe(listen.host, port))}`
  }
})
