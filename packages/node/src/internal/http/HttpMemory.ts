/**
 * Limits the memory that the clients of a node's HTTP server can occupy with request bodies and with
 * responses. Node keeps a response in memory until its client has read it, so clients that stop reading could
 * otherwise exhaust the node's memory. `HttpServer.ts` runs each request through this middleware.
 *
 * All connections have one `MemoryBudget`, in which each has a _share_ that counts its bytes. When a request
 * needs more than is left, we _reclaim_ memory by closing connections that have held theirs for too long. If
 * that is not enough, the request is refused with 503.
 *
 * A 503 tells the client that its request had no effect, so a write can be refused only before its handler
 * runs. After that, its response always gets its memory, if necessary by closing other connections however
 * briefly they have held theirs. That misleads nobody, because a client that loses its connection knows that
 * the outcome is unknown.
 */
import type { IncomingMessage } from "node:http"
import type { Accepted, MemoryBudget } from "@effect-raft/transport-tcp/unstable"
import * as NodeHttpServerRequest from "@effect/platform-node/NodeHttpServerRequest"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as HttpBody from "effect/http/HttpBody"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { ReserveBytes } from "./HttpServices.ts"

/**
 * The most that we count for one request body. We assume that no handler reads a larger one: `Guard.ts`
 * allows 64 KiB unless the handler raises that limit.
 */
const maxCountedBodyBytes = 2 * 1024 * 1024

/**
 * Bodies and responses up to this size are never refused, so that probes and small writes work at the limit.
 */
const alwaysAllowedBytes = 16 * 1024

/** The minimum age with which `tryMakeRoom` may close any connection that holds memory. */
const anyAgeMillis = 0

/** How often a streamed response that is waiting for memory tries again. */
const pollMillis = 50

/** What this module knows of a connection. */
export interface Connection extends Pick<Accepted, "share" | "socket"> {
  /**
   * How many of its requests have passed this middleware and have no finished response yet. `HttpServer.ts`
   * uses this to tell whether the connection is idle.
   */
  openRequests: number
}

export interface Options {
  readonly memory: MemoryBudget
  /** A connection that has held memory for this long without a break is closed if another one needs it. */
  readonly reclaimAfterMillis: number
  readonly warn: (message: string) => void
}

/**
 * Returns the middleware for one server. It runs `app` for a request, unless it refuses the request first.
 * `isWrite` says whether the request may change something. `onFinished` is called when the response to a
 * request for which `app` has run has been sent.
 */
export const make = ({ memory, reclaimAfterMillis, warn }: Options) => {
  const { maxBytes } = memory
  const outOfMemory = `HTTP clients are using all ${maxBytes} bytes of memory that this node reserves for them. Retry later, or use another node`
  const refusal = HttpServerResponse.jsonUnsafe(
    { error: "Unavailable", message: outOfMemory, outcome: "none", reason: "Overloaded" },
    { status: 503, headers: { "retry-after": "1" } }
  )

  /**
   * Lets one waiting fiber continue in each iteration of the event loop. Handlers wait here before they build
   * a large response. If hundreds of those were copied and written in one iteration, probes and the node's
   * heartbeats would be delayed by seconds.
   */
  const awaitOwnIteration = Semaphore.makeUnsafe(1).withPermits(1)(
    Effect.callback<void>((resume) => {
      const immediate = setImmediate(() => resume(Effect.void))
      return Effect.sync(() => clearImmediate(immediate))
    })
  )

  const close = ({ share, socket }: Connection, reason: string): void => {
    if (share.isOpen) warn(`Closed an HTTP connection from ${socket.remoteAddress}: ${reason}`)
    share.end()
    socket.destroy()
  }

  /**
   * Returns whether another `bytes` may be used. If they don't fit into the budget, it first closes
   * connections that have held memory for at least `minAgeMillis`.
   */
  const tryMakeRoom = (bytes: number, minAgeMillis: number): boolean =>
    bytes <= alwaysAllowedBytes || memory.reclaim(maxBytes - bytes, minAgeMillis)

  return <E, R>(
    request: HttpServerRequest,
    connection: Connection,
    isWrite: boolean,
    app: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>,
    onFinished: () => void
  ): Effect.Effect<HttpServerResponse.HttpServerResponse, E, R> => {
    const { share, socket } = connection
    const bodyBytes = expectedBodyBytes(NodeHttpServerRequest.toIncomingMessage(request) as IncomingMessage)
    if (!tryMakeRoom(bodyBytes, reclaimAfterMillis)) return Effect.succeed(refusal)

    /** This request's part of the connection's share: first its body, and later its response too. */
    let heldBytes = 0
    const setHeldBytes = (bytes: number): void => {
      share.add(bytes - heldBytes)
      heldBytes = bytes
    }
    setHeldBytes(bodyBytes)
    connection.openRequests += 1

    const nodeResponse = NodeHttpServerRequest.toServerResponse(request)
    nodeResponse.once("finish", () => {
      connection.openRequests -= 1
      setHeldBytes(0)
      onFinished()
    })
    // The event means that nothing has moved on the socket for the server's timeout. Without a listener, Node
    // would always close the connection then, even if the client is only waiting for a slow operation, as an
    // operator may be.
    nodeResponse.on("timeout", () => {
      const hasUnsentBytes = socket.writableLength > 0
      if (hasUnsentBytes) close(connection, "it is not reading its response")
    })

    /** Adds `responseBytes` to what the request holds, or returns false. It never fails for a write. */
    const tryReserve = (responseBytes: number): boolean => {
      const totalBytes = heldBytes + responseBytes
      if (isWrite && responseBytes > alwaysAllowedBytes) {
        // Any connection that holds memory may be closed here. Release this request's body first, so that its
        // own connection is not one of them.
        setHeldBytes(0)
        tryMakeRoom(totalBytes, anyAgeMillis)
      } else if (!tryMakeRoom(responseBytes, reclaimAfterMillis)) {
        return false
      }
      setHeldBytes(totalBytes)
      return true
    }

    /**
     * Reserves memory for chunks of a streamed response, for which it is too late to answer 503. So it keeps
     * trying for `reclaimAfterMillis`, by when the connections that hold the memory now can be closed. If
     * there is still no room then, it closes this connection.
     */
    const reserveOrClose = (chunksBytes: number): Effect.Effect<void> =>
      Effect.suspend(() => {
        if (tryReserve(chunksBytes)) return Effect.void
        return Effect.sync(() => tryReserve(chunksBytes)).pipe(
          Effect.delay(pollMillis),
          Effect.repeat({
            until: (isReserved) => isReserved,
            times: Math.ceil(reclaimAfterMillis / pollMillis)
          }),
          Effect.map((isReserved) => {
            if (!isReserved) close(connection, outOfMemory)
          })
        )
      })

    /**
     * Counts a streamed response one batch of chunks at a time. The server pulls the next batch only when the
     * socket has taken the previous one, so each pull releases what the request has held until then.
     */
    const countChunks = ({ contentLength, contentType, stream }: HttpBody.Stream): HttpBody.Stream => {
      const counted = Stream.transformPull(stream, (pull) => {
        const pullAndReserve = Effect.tap(pull, (chunks) =>
          reserveOrClose(chunks.reduce((total, { byteLength }) => total + byteLength, 0))
        )
        return Effect.succeed(
          Effect.suspend(() => {
            setHeldBytes(0)
            return pullAndReserve
          })
        )
      })
      return HttpBody.stream(counted, contentType, contentLength)
    }

    /** The result of the handler's last call of `ReserveBytes`: the bytes that it got, or a refusal. */
    let reservedByHandler: number | "refused" = 0
    /** Implements `ReserveBytes`, with which a handler reserves memory before it builds a large response. */
    const reserveForHandler = (bytes: number): Effect.Effect<boolean> =>
      Effect.suspend(() => {
        const isReserved = tryReserve(bytes)
        reservedByHandler = isReserved ? bytes : "refused"
        return isReserved ? Effect.as(awaitOwnIteration, true) : Effect.succeed(false)
      })

    /** Reserves what the handler's response still needs, or replaces that response with the 503. */
    const countResponse = (response: HttpServerResponse.HttpServerResponse) => {
      if (reservedByHandler === "refused") return refusal
      const { body } = response
      if (body._tag === "Stream") return HttpServerResponse.setBody(response, countChunks(body))
      const responseBytes = body._tag === "Empty" ? 0 : (body.contentLength ?? 0)
      const unreservedBytes = Math.max(0, responseBytes - reservedByHandler)
      return tryReserve(unreservedBytes) ? response : refusal
    }

    return app.pipe(Effect.provideService(ReserveBytes, reserveForHandler), Effect.map(countResponse))
  }
}

/**
 * How much to count for a request's body, before it has been read. A body that is sent in chunks does not
 * announce its size, so we assume the maximum.
 */
const expectedBodyBytes = ({ headers }: IncomingMessage): number =>
  headers["transfer-encoding"] === undefined
    ? Math.min(Number(headers["content-length"] ?? 0), maxCountedBodyBytes)
    : maxCountedBodyBytes
