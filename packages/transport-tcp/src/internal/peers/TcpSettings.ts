/** Settings of the TCP transport. */
import * as Context from "effect/Context"
import type { QueueTimeout } from "./QueueTimeout.ts"

/**
 * The largest body of a frame between two nodes. A larger frame closes the connection, and larger messages
 * are not sent. `RaftConfig` allows no settings for which this is too little.
 */
export const maxFrameBytes = 128 * 1024 * 1024

/** `TcpTransport.Options` as numbers, with all defaults filled in. */
export interface TcpSettings {
  readonly maxUnsentMessages: number
  readonly maxUnsentBytes: number
  readonly handshakeTimeoutMillis: number
  /** Applies `handshakeTimeoutMillis` to the dials of all groups. */
  readonly dialTimeout: QueueTimeout
  readonly keepAliveIntervalMillis: number
  readonly idleTimeoutMillis: number
  readonly redialMinMillis: number
  readonly redialMaxMillis: number
}

/**
 * The delay between two attempts to connect doubles from the first of these to the second. Tests shorten
 * them.
 */
export const ReconnectDelays = Context.Reference("@effect-raft/transport-tcp/ReconnectDelays", {
  defaultValue: () => ({ redialMinMillis: 20, redialMaxMillis: 1000 })
})
