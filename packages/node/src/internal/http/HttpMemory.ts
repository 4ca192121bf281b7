/**
 * Limits the memory that HTTP clients can use: for request bodies in transfer, and for responses that clients do not read.
 *
 * Node keeps a response in memory until the client has read it, and handles requests that a client sends without waiting for
 * responses. So the requests of a connection are limited, and the bytes of all connections together.
 *
 * A refusal says "no effect", so a write is refused only before its handler runs. Afterwards its answer always gets its memory,
 * if necessary from other connections, which are closed: a client that loses its connection knows that the outcome is unknown.
 */
import type { IncomingMessage } from "node:http"
import type { Socket } from "node:net"
import * as NodeHttpServerRequest from "@effect/platform-node/NodeHttpServerRequest"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as HttpBody from "effect/http/HttpBody"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { ReserveBytes } from "./Service.ts"

/** Unanswered requests of a connection. With one more, it is closed. */
const maxUnanswered = 16
/** The application reads no larger body. */
const maxBodyBytes = 2 * 1024 * 1024
/** Smaller bodies are always accepted, so that probes and small writes work at the limit. */
const alwaysBytes = 16 * 1024

/** The memory that one connection uses. */
interface Share {
  readonly socket: Socket
  isOpen: boolean
  unanswered: number
  bytes: number
  /** Since when it uses memory. */
  sinceMillis: number
}

export interface Options {
  /** The limit for all connections together. */
  readonly maxBytes: number
  /** A connection that has used memory for this time is closed if another one needs it. */
  readonly patienceMillis: number
  /** Logs a warning. */
  readonly say: (message: string) => void
}

/** The pause between two looks for room. */
const pauseMillis = 50

/** A middleware that answers with 503 at the limit. */
export const make = ({ maxBytes, patienceMillis, say }: Options) => {
  const shares = new WeakMap<Socket, Share>()
  /** Connections that use memory, the longest first. */
  const holding = new Set<Share>()
  let heldBytes = 0
  /**
   * Waits for a turn of the event loop in which no other large value is copied and written. Hundreds of them in one turn would delay
   * probes, and the node's heartbeats, by seconds.
   */
  const ownTurn = Semaphore.makeUnsafe(1).withPermits(1)(
    Effect.callback<void>((resume) => {
      const immediate = setImmediate(() => resume(Effect.void))
      return Effect.sync(() => clearImmediate(immediate))
    })
  )

  const hold = (share: Share, bytes: number): void => {
    if (!share.isOpen) return
    if (share.bytes === 0) share.sinceMillis = performance.now()
    share.bytes += bytes
    heldBytes += bytes
    if (share.bytes === 0) holding.delete(share)
    else holding.add(share)
  }

  const end = (share: Share): void => {
    hold(share, -share.bytes)
    share.isOpen = false
  }

  const close = (share: Share, why: string): void => {
    if (share.isOpen) say(`Closed an HTTP connection from ${share.socket.remoteAddress}: ${why}`)
    end(share)
    share.socket.destroy()
  }

  /** Closes connections that have used memory for `ageMillis`, until there is room. */
  const makeRoom = (bytes: number, ageMillis: number): boolean => {
    if (bytes <= alwaysBytes) return true
    const oldEnough = performance.now() - ageMillis
    for (const share of holding) {
      if (heldBytes + bytes <= maxBytes || share.sinceMillis > oldEnough) break
      close(share, "others need the memory that it uses")
    }
    return heldBytes + bytes <= maxBytes
  }

  const shareOf = (socket: Socket): Share => {
    const known = shares.get(socket)
    if (known !== undefined) return known
    const share: Share = { socket, isOpen: true, unanswered: 0, bytes: 0, sinceMillis: 0 }
    shares.set(socket, share)
    // Responses that wait for earlier ones get no event when the connection ends.
    socket.once("close", () => end(share))
    return share
  }

  const message = `HTTP clients use all ${maxBytes} bytes of memory that this node has for them. Retry later, or use another node`
  const refusal = HttpServerResponse.jsonUnsafe(
    { error: "Unavailable", message, outcome: "none", reason: "Overloaded" },
    { status: 503, headers: { "retry-after": "1" } }
  )

  return <E, R>(
    request: HttpServerRequest,
    isWrite: boolean,
    app: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>
  ): Effect.Effect<HttpServerResponse.HttpServerResponse, E, R> => {
    const incoming = NodeHttpServerRequest.toIncomingMessage(request) as IncomingMessage
    const { socket } = incoming
    const share = shareOf(socket)
    if (share.unanswered >= maxUnanswered) {
      close(share, `more than ${maxUnanswered} requests unanswered`)
      return Effect.succeed(refusal)
    }
    const bodyBytes = bodyBytesOf(incoming)
    if (!makeRoom(bodyBytes, patienceMillis)) return Effect.succeed(refusal)
    /** What this request uses now. */
    let bytes = 0
    const use = (wantedBytes: number): void => {
      hold(share, wantedBytes - bytes)
      bytes = wantedBytes
    }
    use(bodyBytes)
    share.unanswered += 1
    const response = NodeHttpServerRequest.toServerResponse(request)
    response.once("finish", () => {
      share.unanswered -= 1
      use(0)
    })
    // Without a listener, Node would also close connections that wait for a long request of an operator.
    response.on("timeout", () => {
      if (socket.writableLength > 0) close(share, "it does not read its response")
    })
    /** Never fails for a write. */
    const reserve = (answerBytes: number): boolean => {
      const wantedBytes = bytes + answerBytes
      if (isWrite && answerBytes > alwaysBytes) {
        // Otherwise the request's own body could be the reason to close its connection.
        use(0)
        makeRoom(wantedBytes, 0)
      } else if (!makeRoom(answerBytes, patienceMillis)) return false
      use(wantedBytes)
      return true
    }
    /** Waits for room as long as others may use theirs, and then closes the connection. */
    const reserveSoon = (piecesBytes: number): Effect.Effect<void> =>
      Effect.suspend(() =>
        reserve(piecesBytes)
          ? Effect.void
          : Effect.sync(() => reserve(piecesBytes)).pipe(
              Effect.delay(pauseMillis),
              Effect.repeat({
                until: (isReserved) => isReserved,
                times: Math.ceil(patienceMillis / pauseMillis)
              }),
              Effect.map((isReserved) => {
                if (!isReserved) close(share, message)
              })
            )
      )
    /** Pieces of a stream are in memory until the next ones are taken: by then the client has read them. */
    const inPieces = ({ contentLength, contentType, stream }: HttpBody.Stream): HttpBody.Stream => {
      const counted = Stream.transformPull(stream, (pull) => {
        const take = Effect.tap(pull, (pieces) =>
          reserveSoon(pieces.reduce((total, { byteLength }) => total + byteLength, 0))
        )
        return Effect.succeed(
          Effect.suspend(() => {
            use(0)
            return take
          })
        )
      })
      return HttpBody.stream(counted, contentType, contentLength)
    }
    /** The bytes of a value, which are reserved before it is copied; `undefined` if there was no room. */
    let valueBytes: number | undefined = 0
    const reserveValue = (wantedBytes: number): Effect.Effect<boolean> =>
      Effect.suspend(() => {
        valueBytes = reserve(wantedBytes) ? wantedBytes : undefined
        return valueBytes === undefined ? Effect.succeed(false) : Effect.as(ownTurn, true)
      })
    return app.pipe(
      Effect.provideService(ReserveBytes, reserveValue),
      Effect.map((answer) => {
        if (valueBytes === undefined) return refusal
        const { body } = answer
        if (body._tag === "Stream") return HttpServerResponse.setBody(answer, inPieces(body))
        const answerBytes = body._tag === "Empty" ? 0 : (body.contentLength ?? 0)
        return reserve(Math.max(0, answerBytes - valueBytes)) ? answer : refusal
      })
    )
  }
}

/** The size in the request's header, or the limit if it has none. */
const bodyBytesOf = ({ headers }: IncomingMessage): number =>
  headers["transfer-encoding"] === undefined
    ? Math.min(Number(headers["content-length"] ?? 0), maxBodyBytes)
    : maxBodyBytes
