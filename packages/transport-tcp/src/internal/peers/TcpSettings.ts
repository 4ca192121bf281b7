/** Settings of the TCP transport. */
import type { PeerAddress } from "@effect-raft/core/Membership"
import type { TlsFiles } from "../tls/Credentials.ts"

/** Settings of a transport; all but `listen` have a default. */
export interface TcpOptions {
  /** Where to listen for peers: "127.0.0.1:7001", "[::1]:7001", "db-1:7001". Port 0 takes any free port. */
  readonly listen: PeerAddress

  /**
   * Certificates. Connections are encrypted, and each end proves its node id. Either all nodes of a cluster have
   * certificates or none. The certificate's common name or one of its DNS names must be the node id.
   */
  readonly tls?: TlsFiles

  /** Whether connections without `tls` may leave this machine. Default: false. */
  readonly insecure?: boolean

  /** How many messages may wait for one peer. Default: 4,096. */
  readonly maxUnsentMessages?: number

  /** How many bytes may wait for one peer. Default: 64 MiB. */
  readonly maxUnsentBytes?: number

  /** Time limit for connecting, and again for the handshake including TLS. Default: 5,000. */
  readonly handshakeTimeoutMillis?: number

  /** An idle connection sends a keep-alive frame this often. Default: 1,000. */
  readonly keepAliveMillis?: number

  /** A connection is closed when nothing has arrived for this long. Default: 5,000. */
  readonly silenceMillis?: number

  /** Delay before the second attempt to connect; it doubles up to `redialMaxMillis`. Default: 20. */
  readonly redialMinMillis?: number

  /** Default: 1,000. */
  readonly redialMaxMillis?: number

  /** Further connections are closed immediately. Default: 256, or an eighth of the files that the process may open. */
  readonly maxConnections?: number
}

/**
 * The largest body of a frame between two nodes. A larger frame closes the connection, and larger messages are not sent.
 * `RaftConfig` allows no settings for which this is too little.
 */
export const maxFrameBytes = 128 * 1024 * 1024

/** The settings with all defaults filled in. */
export type TcpSettings = Required<Omit<TcpOptions, "tls">>
