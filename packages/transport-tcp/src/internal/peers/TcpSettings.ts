/** Settings of the TCP transport. */

/**
 * The largest body of a frame between two nodes. A larger frame closes the connection, and larger messages are not sent.
 * `RaftConfig` allows no settings for which this is too little.
 */
export const maxFrameBytes = 128 * 1024 * 1024

/** `TcpTransport.Options` as numbers, with all defaults filled in. */
export interface TcpSettings {
  readonly maxUnsentMessages: number
  readonly maxUnsentBytes: number
  readonly handshakeTimeoutMillis: number
  readonly keepAliveMillis: number
  readonly silenceMillis: number
  readonly redialMinMillis: number
  readonly redialMaxMillis: number
}
