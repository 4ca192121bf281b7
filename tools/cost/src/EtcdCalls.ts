/**
 * Calls etcd's API with no more work than gRPC needs, for the cost check and the benchmarks. With
 * `EtcdClient`, most of the counted calls and of a load generator's CPU time would be those of grpc-js.
 *
 * It is in this folder because the cost check does not count the functions here.
 */
import * as Methods from "@effect-raft/etcd/internal/protocol/Methods"
import { frame } from "@effect-raft/etcd/internal/server/GrpcMessages"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Http2 from "node:http2"

/** A call that the server refused, or that the connection lost. */
class CallFailed extends Data.TaggedError("CallFailed")<{ readonly message: string }> {}

/** Succeeds if the status is OK, with the encoded response: most callers need little or nothing of it. */
export type Client = <Name extends Methods.NameOf<"Unary">>(
  name: Name,
  request: Methods.RequestInit<Name> & object
) => Effect.Effect<Uint8Array, CallFailed>

export interface Options {
  /** "127.0.0.1:2379". The first is used until it fails, then the next. */
  readonly endpoints: ReadonlyArray<string>
  readonly connections?: number
  /** A call that takes longer fails. Without it, the server gets a deadline of a minute instead. */
  readonly timeoutMillis?: number
  /** The server gets this deadline instead, and an interrupted call cancels its stream. */
  readonly deadlineMillis?: number
}

const prefixBytes = 5
const windowBytes = 4 * 1024 * 1024

export const connect = Effect.fnUntraced(function* (options: Options) {
  const pool = new Pool(options)
  yield* Effect.addFinalizer(() => Effect.sync(() => pool.close()))
  const { deadlineMillis, timeoutMillis } = options
  const grpcTimeout = deadlineMillis === undefined ? "60S" : `${deadlineMillis}m`
  const deadline = timeoutMillis === undefined ? { "grpc-timeout": grpcTimeout } : { te: "trailers" }
  const client: Client = (name, request) =>
    Effect.callback((resume) => {
      const session = pool.session()
      const chunks: Array<Buffer> = []
      const fail = (problem: string) =>
        resume(Effect.fail(new CallFailed({ message: `${name}: ${problem}` })))
      const stream = session.request({
        ":method": "POST",
        ":path": Methods.pathOf(name),
        "content-type": "application/grpc",
        ...deadline
      })
      const giveUp = () => {
        fail(`no answer within ${timeoutMillis} ms`)
        pool.abandon(session)
      }
      const timer = timeoutMillis === undefined ? undefined : setTimeout(giveUp, timeoutMillis)
      // An answer without a body has its status among the headers.
      let trailers: Http2.IncomingHttpHeaders = {}
      stream
        .on("response", (headers) => (trailers = headers))
        .on("trailers", (headers) => (trailers = headers))
        .on("data", (chunk: Buffer) => chunks.push(chunk))
        .on("error", (error) => fail(error.message))
        .on("close", () => {
          if (timer !== undefined) clearTimeout(timer)
          const { "grpc-message": message = "the stream was closed", "grpc-status": status } = trailers
          if (status === "0") resume(Effect.succeed(toMessage(chunks)))
          else fail(`status ${String(status)}: ${decodeURIComponent(String(message))}`)
        })
        .end(frame([Methods.any(name).request().encode(request)]))
      return deadlineMillis === undefined
        ? undefined
        : Effect.sync(() => stream.close(Http2.constants.NGHTTP2_CANCEL))
    })
  return client
})

const toMessage = (chunks: ReadonlyArray<Buffer>): Uint8Array =>
  (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)).subarray(prefixBytes)

/** The connections to one endpoint; when one breaks, all of them move on to the next endpoint. */
class Pool {
  private readonly options: Options
  private sessions: Array<Http2.ClientHttp2Session> = []
  private next = 0
  private endpoint = 0

  constructor(options: Options) {
    this.options = options
  }

  session(): Http2.ClientHttp2Session {
    // After a GOAWAY, a session finishes its streams but takes no new ones.
    if (this.sessions.every(({ closed, destroyed }) => closed || destroyed)) this.connect()
    return this.sessions[this.next++ % this.sessions.length]!
  }

  close(): void {
    for (const session of this.sessions) session.destroy()
    this.sessions = []
  }

  /** Fails over to the next endpoint, unless another call has already replaced this session. */
  abandon(session: Http2.ClientHttp2Session): void {
    if (!this.sessions.includes(session)) return
    this.close()
    this.endpoint += 1
  }

  private connect(): void {
    const { connections = 1, endpoints } = this.options
    const url = `http://${endpoints[this.endpoint % endpoints.length]}`
    this.sessions = Array.from({ length: connections }, () => {
      const session = Http2.connect(url, { settings: { initialWindowSize: windowBytes } })
      session.on("connect", () => session.setLocalWindowSize(windowBytes))
      session.on("error", () => this.abandon(session))
      session.on("close", () => this.abandon(session))
      return session
    })
  }
}
