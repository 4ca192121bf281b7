/**
 * Limits the memory that HTTP clients can use: for request bodies in transfer, and for responses that clients
 * do not read.
 *
 * Node keeps a response in memory until the client has read it. So the bytes of all connections together are
 * limited.
 *
 * A refusal says "no effect", so a write is refused only before its handler runs. Afterwards its answer
 * always gets its memory, if necessary from other connections, which are closed: a client that loses its
 * connection knows that the outcome is unknown.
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

/** The application reads no larger body. */
const maxBodyBytes = 2 * 1024 * 1024
/** Smaller bodies are always accepted, so that probes and small writes work at the limit. */
const alwaysBytes = 16 * 1024

/** What this module knows of a connection. */
export interface Connection extends Pick<Accepted, "share" | "socket"> {
  unanswered: number
}

export interface Options {
  readonly memory: MemoryBudget
  /** A connection that has held memory for this time is closed if another one needs it. */
  readonly stallTimeoutMillis: number
  readonly warn: (message: string) => void
}

/** The time between two checks for free memory. */
const pollMillis = 50

/** A middleware that answers with 503 at the limit. */
export const make = ({ memory, stallTimeoutMillis, warn }: Options) => {
  const { maxBytes } = memory
  /**
   * Waits for a tick of the event loop in which no other large value is copied and written. Hundreds of them
   * in one tick would delay probes, and the node's heartbeats, by seconds.
   */
  const ownTick = Semaphore.makeUnsafe(1).withPermits(1)(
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

  /** Closes connections that have held memory for `ageMillis`, until `bytes` more fit. */
  const reclaim = (bytes: number, ageMillis: number): boolean =>
    bytes <= alwaysBytes || memory.reclaim(maxBytes - bytes, ageMillis)

  const message = `HTTP clients are using all ${maxBytes} bytes of memory that this node reserves for them. Retry later, or use another node`
  const refusal = HttpServerResponse.jsonUnsafe(
    { error: "Unavailable", message, outcome: "none", reason: "Overloaded" },
    { status: 503, headers: { "retry-after": "1" } }
  )

  return <E, R>(
    request: HttpServerRequest,
    connection: Connection,
    isWrite: boolean,
    app: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>,
    onFinished: () => void
  ): Effect.Effect<HttpServerResponse.HttpServerResponse, E, R> => {
    const incoming = NodeHttpServerRequest.toIncomingMessage(request) as IncomingMessage
    const { share, socket } = connection
    const bodyBytes = bodyBytesOf(incoming)
    if (!reclaim(bodyBytes, stallTimeoutMillis)) return Effect.succeed(refusal)
    /** What this request uses now. */
    let bytes = 0
    const use = (wantedBytes: number): void => {
      share.add(wantedBytes - bytes)
      bytes = wantedBytes
    }
    use(bodyBytes)
    connection.unanswered += 1
    const response = NodeHttpServerRequest.toServerResponse(request)
    response.once("finish", () => {
      connection.unanswered -= 1
      use(0)
      onFinished()
    })
    // Without a listener, Node would also close connections that wait for a long request of an operator.
    response.on("timeout", () => {
      if (socket.writableLength > 0) close(connection, "it is not reading its response")
    })
    /** Never fails for a write. */
    const reserve = (answerBytes: number): boolean => {
      const wantedBytes = bytes + answerBytes
      if (isWrite && answerBytes > alwaysBytes) {
        // Otherwise the request's own body could be the reason to close its connection.
        use(0)
        reclaim(wantedBytes, 0)
      } else if (!reclaim(answerBytes, stallTimeoutMillis)) return false
      use(wantedBytes)
      return true
    }
    /** Waits for capacity as long as others may use theirs, and then closes the connection. */
    const reserveSoon = (chunksBytes: number): Effect.Effect<void> =>
      Effect.suspend(() =>
        reserve(chunksBytes)
          ? Effect.void
          : Effect.sync(() => reserve(chunksBytes)).pipe(
              Effect.delay(pollMillis),
              Effect.repeat({
                until: (isReserved) => isReserved,
                times: Math.ceil(stallTimeoutMillis / pollMillis)
              }),
              Effect.map((isReserved) => {
                if (!isReserved) close(connection, message)
              })
            )
      )
    /** Chunks of a stream are in memory until the next ones are taken: by then the client has read them. */
    const inChunks = ({ contentLength, contentType, stream }: HttpBody.Stream): HttpBody.Stream => {
      const counted = Stream.transformPull(stream, (pull) => {
        const take = Effect.tap(pull, (chunks) =>
          reserveSoon(chunks.reduce((total, { byteLength }) => total + byteLength, 0))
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
    /** The bytes of a value, which are reserved before it is copied; `undefined` if there was no capacity. */
    let valueBytes: number | undefined = 0
    const reserveValue = (wantedBytes: number): Effect.Effect<boolean> =>
      Effect.suspend(() => {
        valueBytes = reserve(wantedBytes) ? wantedBytes : undefined
        return valueBytes === undefined ? Effect.succeed(false) : Effect.as(ownTick, true)
      })
    return app.pipe(
      Effect.provideService(ReserveBytes, reserveValue),
      Effect.map((answer) => {
        if (valueBytes === undefined) return refusal
        const { body } = answer
        if (body._tag === "Stream") return HttpServerResponse.setBody(answer, inChunks(body))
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
