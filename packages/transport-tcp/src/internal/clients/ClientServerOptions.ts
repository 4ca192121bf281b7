/** The options of `TcpClientServer`, which are also a node's option `clients`. */
import type { PeerAddress } from "@effect-raft/core/Membership"
import { OptionSchema } from "@effect-raft/core/unstable"
import type * as ByteSize from "effect/ByteSize"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Host from "effect/net/Host"
import { fitToMemory } from "../net/MemoryBudget.ts"
import type { TlsFiles } from "../tls/CredentialFiles.ts"
import { securityFields } from "../tls/Security.ts"

/**
 * The settings of a node's listener for clients. Only `listen` is required.
 *
 * @since 0.1.0
 * @category models
 */
export interface Options {
  /** Where to listen for clients: "127.0.0.1:7201", "[::1]:7201". Port 0 picks any free port. */
  readonly listen: PeerAddress
  /**
   * The address at which clients reach this listener. Other nodes redirect clients to it. Port 0 stands for
   * the port on which the node listens. Default: the address of `listen`, unless that is a wildcard address.
   */
  readonly address?: PeerAddress | undefined
  /**
   * The node's certificate files. With them, clients must present a certificate too. Without them,
   * connections are not encrypted.
   */
  readonly tls?: TlsFiles | undefined
  /**
   * Whether connections without `tls` may leave this host, and whether the certificate in `tls` may lack a
   * role. Default: false.
   */
  readonly insecure?: boolean | undefined
  /** A request whose answer is larger than this fails with `AnswerTooLarge`. Default: 16 MiB. */
  readonly maxAnswerBytes?: ByteSize.Input | undefined
  /**
   * At the limit, a new connection evicts the one that has been idle longest, or is closed if all have calls
   * or subscriptions. Default: 10,000, or an eighth of the process's open file limit if that is less.
   */
  readonly maxConnections?: number | undefined
  /**
   * The time limit for the handshake. If it is shorter than the client's limit, a busy node drops handshakes
   * for which clients are still waiting, and the clients then repeat them. Default: 8 seconds.
   */
  readonly handshakeTimeout?: Duration.Input | undefined
  /**
   * A connection is closed when the client sends nothing, or reads none of its answers, for this long. Idle
   * clients send pings. Default: 15 seconds.
   */
  readonly idleTimeout?: Duration.Input | undefined
  /**
   * While this many bytes of answers to one client are unsent, that client's new queries wait. Default: 1
   * MiB.
   */
  readonly maxUnsentBytes?: ByteSize.Input | undefined
  /**
   * While this many bytes of answers to all clients together are unsent, queries fail with `Overloaded`, and
   * commands with large replies fail with `OutcomeUnknown`. The replies to one client may take an eighth of
   * it. Default: 256 MiB, or a sixteenth of the memory if that is less.
   */
  readonly maxTotalUnsentBytes?: ByteSize.Input | undefined
}

export const schema = OptionSchema.struct<Options>()({
  listen: OptionSchema.string('an address such as "127.0.0.1:7201"', (text) =>
    Result.isSuccess(Host.hostPortFromString(text))
  ),
  address: Schema.optional(Schema.String),
  ...securityFields,
  maxAnswerBytes: OptionSchema.size("16 MiB"),
  maxConnections: Schema.optional(OptionSchema.Count),
  handshakeTimeoutMillis: OptionSchema.duration("8 seconds"),
  idleTimeoutMillis: OptionSchema.duration("15 seconds"),
  maxUnsentBytes: OptionSchema.size("1 MiB"),
  maxTotalUnsentBytes: Schema.optional(OptionSchema.Bytes)
})

/**
 * How many bytes the node holds for frames that have only partly arrived, over all clients. Above this limit,
 * it closes the connections with the largest such frames. It is a reference so that tests can lower it.
 */
export const MaxUnfinishedBytes = Context.Reference("@effect-raft/transport-tcp/MaxUnfinishedBytes", {
  defaultValue: () => fitToMemory(64 * 1024 * 1024)
})
