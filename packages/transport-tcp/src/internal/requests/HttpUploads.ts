/**
 * Finds the connections of an HTTP/1 port whose _upload_, the arrival of a request's body, is too slow.
 * `HttpRequests` closes them.
 *
 * An upload starts with a credit of `maxPauseMillis`. Passing time uses the credit up, and every
 * `minBytesPerSecond` bytes earn one second back, up to the initial amount. When the credit runs out, the
 * upload is too slow. So a body may pause for a while, but must keep up the minimum rate on average.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { IncomingMessage } from "node:http"
import type { Socket } from "node:net"

const maxPauseMillis = 20_000
const minBytesPerSecond = 500
const uploadCheckMillis = 250

interface Upload {
  readonly request: IncomingMessage
  /** The socket's `bytesRead` at the last check. */
  bytesRead: number
  /** What is left of the credit. */
  creditMillis: number
}

/** Checks the uploads until the scope closes. `onTooSlow` must destroy the socket that it is given. */
export const make = Effect.fnUntraced(function* (onTooSlow: (socket: Socket) => void) {
  /** The latest request of each connection, until a check finds that its body is complete. */
  const uploads = new Map<Socket, Upload>()
  /** Open while `uploads` has entries, so that an idle port runs no timer for them. */
  const hasUploads = Latch.makeUnsafe(false)

  /**
   * Updates the credit of each upload, and calls `onTooSlow` for those that have none left. Each run charges
   * `uploadCheckMillis` instead of reading a clock, so that a blocked event loop does not count against the
   * clients.
   */
  const chargeUploads = Effect.sync(() => {
    for (const [socket, upload] of uploads) {
      if (upload.request.complete || socket.destroyed) {
        uploads.delete(socket)
        continue
      }
      // A paused connection is waiting for its handler to read, which is not the client's fault.
      if (socket.isPaused()) continue
      const earnedMillis = (1000 * (socket.bytesRead - upload.bytesRead)) / minBytesPerSecond
      upload.bytesRead = socket.bytesRead
      upload.creditMillis = Math.min(maxPauseMillis, upload.creditMillis + earnedMillis) - uploadCheckMillis
      if (upload.creditMillis < 0) onTooSlow(socket)
    }
    if (uploads.size === 0) hasUploads.closeUnsafe()
  })
  yield* Effect.forkScoped(
    Effect.forever(hasUploads.whenOpen(Effect.delay(chargeUploads, uploadCheckMillis)))
  )

  /** Call this when the headers of a request have arrived. */
  const watch = (request: IncomingMessage): void => {
    uploads.set(request.socket, {
      request,
      bytesRead: request.socket.bytesRead,
      creditMillis: maxPauseMillis
    })
    hasUploads.openUnsafe()
  }

  /**
   * How far the upload on a connection has fallen behind the minimum rate, or 0 if there is none. The web
   * port uses it to decide which connections it may evict.
   */
  const lagMillis = (socket: Socket): number => {
    const upload = uploads.get(socket)
    if (upload === undefined || upload.request.complete) return 0
    return maxPauseMillis - upload.creditMillis
  }

  return { watch, lagMillis }
})
