/**
 * Stops the HTTP server of a `WebServer`. To _close_ is to stop listening and let the open requests finish.
 * To _drain_ is to keep serving first, until the proxy has noticed that the server is not ready, and then to
 * close. Requests that do not finish in time are cut off, with a warning.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import type { Server } from "node:http"

/** The options `drainDelay` and `drainTimeout` of `WebServer`. */
interface Settings {
  readonly drainDelayMillis: number
  readonly drainTimeoutMillis: number
}

export const make = (server: Server, { drainDelayMillis, drainTimeoutMillis }: Settings) => {
  /** Set when the drain begins. From then on, `/readyz` answers 503, and no connection is kept alive. */
  let isDraining = false
  /** How many requests are being handled. A WebSocket or an event stream counts until it ends. */
  let openRequests = 0
  /** Open while `openRequests` is 0. */
  const idle = Latch.makeUnsafe(true)
  /**
   * Opens when the server stops listening. That tells the sockets and event streams of `MachineWeb` to end.
   */
  const closing = Latch.makeUnsafe()

  /** Counts a request until its Scope closes. */
  const countRequest = Effect.acquireRelease(
    Effect.suspend(() => {
      openRequests++
      return openRequests === 1 ? idle.close : Effect.void
    }),
    () => {
      openRequests--
      return openRequests === 0 ? idle.open : Effect.void
    }
  )

  /** Stops listening, gives the open requests `drainTimeout` to finish, and then cuts all connections. */
  const close = Effect.gen(function* () {
    server.close()
    yield* closing.open
    const becameIdle = Option.isSome(yield* Effect.timeoutOption(idle.await, drainTimeoutMillis))
    if (!becameIdle)
      yield* Effect.logWarning(
        `${openRequests} requests did not finish within drainTimeout and are being aborted`
      )
    server.closeAllConnections()
  })

  const drain = Effect.suspend(() => {
    isDraining = true
    return Effect.delay(close, drainDelayMillis)
  })

  return { countRequest, close, drain, isDraining: () => isDraining, awaitClosing: closing.await }
}
