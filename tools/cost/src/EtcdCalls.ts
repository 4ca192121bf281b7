/**
 * A minimal client for the unary methods of etcd's API, for `pnpm cost` and the benchmarks. It speaks gRPC
 * directly over `node:http2`. With `EtcdClient`, most of the counted calls, and most of a load generator's
 * CPU time, would be spent in grpc-js.
 *
 * A failed call is not retried. If its connection has broken, later calls go to the next endpoint.
 *
 * The file is in this folder because `pnpm cost` does not count the calls of the functions here.
 */
import * as Methods from "@effect-raft/etcd/internal/protocol/Methods"
import { frame } from "@effect-raft/etcd/internal/server/GrpcMessages"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Http2 from "node:http2"

/** A call that the server refused, or that the connection lost. */
class CallFailed extends Data.TaggedError("CallFailed")<{ readonly message: string }> {}

/**
 * Calls a method, and succeeds if the gRPC status is OK. The response is returned undecoded, because most
 * callers need little or nothing of it.
 */
export type Client = <Name extends Methods.NameOf<"Unary">>(
  name: Name,
  request: Methods.RequestInit<Name> & object
) => Effect.Effect<Uint8Array, CallFailed>

export interface Options {
  /**
   * Addresses such as "127.0.0.1:2379". The first is used until it fails, then the next, and so on in a
   * circle.
   */
  readonly endpoints: ReadonlyArray<string>
  /** How many HTTP/2 connections the calls are spread over. Default: 1. */
  readonly connections?: number
  /**
   * A time limit that the client enforces: a call that takes longer fails, and the client moves to the next
   * endpoint. With this option, the server is told no deadline.
   */
  readonly timeoutMillis?: number
  /**
   * A time limit that the server is told to enforce, unless `timeoutMillis` is set. Default: one minute. With
   * this option, interrupting a call also cancels its stream.
   */
  readonly deadlineMillis?: number
}

const okStatus = "0"
/** gRPC puts a compression flag of 1 byte and a length of 4 bytes before each message. */
const prefixBytes = 5
/** The HTTP/2 flow-control window of each stream and each connection. */
const windowBytes = 4 * 1024 * 1024

/** Returns a client, which connects at its first call and disconnects when the scope closes. */
export const connect = Effect.fnUntraced(function* (options: Options) {
  const pool = new Pool(options)
  yield* Effect.addFinalizer(() => Effect.sync(() => pool.close()))
  const { deadlineMillis, timeoutMillis } = options
  // In this header, "S" stands for seconds and "m" for milliseconds.
  const grpcTimeout = deadlineMillis === undefined ? "60S" : `${deadlineMillis}m`
  const extraHeaders = timeoutMillis === undefined ? { "grpc-timeout": grpcTimeout } : { te: "trailers" }

  const client: Client = (name, request) =>
    Effect.callback((resume) => {
      const session = pool.nextSession()
      const chunks: Array<Buffer> = []
      const fail = (problem: string) =>
        resume(Effect.fail(new CallFailed({ message: `${name}: ${problem}` })))
      const stream = session.request({
        ":method": "POST",
        ":path": Methods.pathOf(name),
        "content-type": "application/grpc",
        ...extraHeaders
      })

      const giveUp = () => {
        fail(`no answer within ${timeoutMillis} ms`)
        pool.abandon(session)
      }
      const timer = timeoutMillis === undefined ? undefined : setTimeout(giveUp, timeoutMillis)

      // The gRPC status is in the trailers, or in the headers if the answer has no body. Either way, it is in
      // the block of headers that arrives last.
      let lastHeaders: Http2.IncomingHttpHeaders = {}
      const keepHeaders = (headers: Http2.IncomingHttpHeaders) => {
        lastHeaders = headers
      }
      stream
        .on("response", keepHeaders)
        .on("trailers", keepHeaders)
        .on("data", (chunk: Buffer) => chunks.push(chunk))
        .on("error", (error) => fail(error.message))
        .on("close", () => {
          if (timer !== undefined) clearTimeout(timer)
          const { "grpc-message": message = "the stream was closed", "grpc-status": status } = lastHeaders
          if (status === okStatus) resume(Effect.succeed(toMessage(chunks)))
          else fail(`status ${String(status)}: ${decodeURIComponent(String(message))}`)
        })
        .end(frame([Methods.any(name).request().encode(request)]))

      // Effect runs the returned effect if the call is interrupted.
      return deadlineMillis === undefined
        ? undefined
        : Effect.sync(() => stream.close(Http2.constants.NGHTTP2_CANCEL))
    })
  return client
})

/** Returns the only message of a response body, without its prefix. A single chunk is not copied. */
const toMessage = (chunks: ReadonlyArray<Buffer>): Uint8Array =>
  (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)).subarray(prefixBytes)

/**
 * The connections (HTTP/2 sessions) to one endpoint. When one breaks, all are closed, and the next call
 * connects to the next endpoint.
 */
class Pool {
  private readonly options: Options
  private sessions: Array<Http2.ClientHttp2Session> = []
  /** How many calls have been made. It selects the session for the next one. */
  private callCount = 0
  /** How many endpoints have been abandoned. It selects the current one. */
  private failoverCount = 0

  constructor(options: Options) {
    this.options = options
  }

  /** Returns the connections in turn, and opens new ones if none is usable. */
  nextSession(): Http2.ClientHttp2Session {
    // After a GOAWAY, a session finishes its streams but takes no new ones.
    if (this.sessions.every(({ closed, destroyed }) => closed || destroyed)) this.connect()
    const session = this.sessions[this.callCount % this.sessions.length]!
    this.callCount += 1
    return session
  }

  close(): void {
    for (const session of this.sessions) session.destroy()
    this.sessions = []
  }

  /** Fails over to the next endpoint, unless another call has already replaced this session. */
  abandon(session: Http2.ClientHttp2Session): void {
    if (!this.sessions.includes(session)) return
    this.close()
    this.failoverCount += 1
  }

  private connect(): void {
    const { connections = 1, endpoints } = this.options
    const url = `http://${endpoints[this.failoverCount % endpoints.length]}`
    this.sessions = Array.from({ length: connections }, () => {
      const session = Http2.connect(url, { settings: { initialWindowSize: windowBytes } })
      session.on("connect", () => session.setLocalWindowSize(windowBytes))
      session.on("error", () => this.abandon(session))
      session.on("close", () => this.abandon(session))
      return session
    })
  }
}
