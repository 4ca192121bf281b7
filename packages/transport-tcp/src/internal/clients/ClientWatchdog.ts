/**
 * The two fibers that watch all connections of a client listener, which `ClientConnections.make` starts.
 * {@link watchdog} closes the connections that have stalled. {@link confirmUploads} keeps clients from
 * closing connections that are merely slow.
 *
 * A client's _outbox_ holds its unsent answers. An _evicted_ client has been told to leave (see
 * `ClientState.ts`).
 */
import * as Effect from "effect/Effect"
import * as ClientFrame from "./ClientFrame.ts"
import type { Client, ClientConnections } from "./ClientState.ts"

/**
 * Closes the connections of clients that send nothing, that don't read their answers, or that stay after
 * their eviction. One fiber checks all clients, because there may be thousands. It does so four times within
 * the shorter of the two timeouts.
 */
export const watchdog = (connections: ClientConnections): Effect.Effect<never> => {
  const { handshakeTimeoutMillis, idleTimeoutMillis } = connections.options
  const periodMillis = Math.max(1, Math.floor(Math.min(handshakeTimeoutMillis, idleTimeoutMillis) / 4))
  const checkAll = Effect.sync(() => {
    for (const client of connections.clients) checkClient(connections, client, periodMillis)
  })
  return Effect.forever(Effect.andThen(Effect.sleep(periodMillis), checkAll))
}

const checkClient = ({ options, total }: ClientConnections, client: Client, periodMillis: number): void => {
  const { activity, close, isCongested } = client.connection
  if (client.isEvicted) {
    // The first check may come right after the eviction. By the second, the client has had a whole period.
    client.checksSinceEviction += 1
    if (client.checksSinceEviction >= 2) close()
    return
  }

  // Normally, whatever arrives from the client is a sign of life. But while the socket's buffer is full, only
  // a completed write counts, or a client could hold on to the memory of its answers by sending pings.
  const isBufferFull = isCongested()
  const isAlive = isBufferFull ? activity.hasWritten : activity.hasReceived
  activity.hasReceived = false
  activity.hasWritten = false
  client.silentMillis = isAlive ? 0 : client.silentMillis + periodMillis

  // While `maxTotalUnsentBytes` is used up, the queries of all clients are refused. A client that doesn't
  // read then gets only two periods.
  const isBlockingOthers = isBufferFull && total.unsentBytes >= options.maxTotalUnsentBytes
  const timeoutMillis = isBlockingOthers ? 2 * periodMillis : options.idleTimeoutMillis
  if (client.silentMillis < timeoutMillis) return
  const complaint = isBufferFull ? "it read none of its answers" : "nothing was received"
  close(`${complaint} for ${client.silentMillis} ms`)
}

/**
 * `confirmUploads` sends a pong only after this many bytes have arrived. So a client still gives up on a link
 * that is too slow to be of use.
 */
const minUploadBytes = 4 * 1024

/**
 * Sends pongs unasked to the clients whose requests are arriving, and that get nothing else from the node. On
 * a slow link, a client's pings wait behind its own requests. It would get no pong for a long time, and close
 * a connection that works.
 */
export const confirmUploads = ({ clients }: ClientConnections): Effect.Effect<never> =>
  Effect.sync(() => {
    for (const { bytesReadAtDrain, isEvicted, outbox, socket } of clients) {
      const isUploading = socket.bytesRead - bytesReadAtDrain >= minUploadBytes
      if (isUploading && outbox.length === 0 && !isEvicted) outbox.offer(ClientFrame.pong)
    }
  }).pipe(Effect.delay("250 millis"), Effect.forever)
