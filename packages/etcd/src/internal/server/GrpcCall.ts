/**
 * One gRPC call on one HTTP/2 stream: its headers, its deadline, its messages and its status. Each call is a
 * fiber.
 */
import type { EndRequest, PortQueues, RequestQueue } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import type { IncomingHttpHeaders, OutgoingHttpHeaders, ServerHttp2Stream } from "node:http2"
import * as EtcdError from "../protocol/EtcdError.ts"
import { isExcessiveProtobuf } from "../protocol/FieldCount.ts"
import type * as Method from "../protocol/Method.ts"
import * as Methods from "../protocol/Methods.ts"
import * as GrpcMessages from "./GrpcMessages.ts"
import {
  type Call,
  forwardedHeader,
  maxRequestBytes,
  type Peer,
  type Route,
  type Routes
} from "./Handlers.ts"
import * as LargeRanges from "./LargeRanges.ts"
import { statusOf } from "./Routes.ts"

/** The requests of streams wait in queues, and have at most two keys. */
const maxStreamedBytes = 16 * 1024
/** The request of a health check has only the name of a service. */
const maxCheckBytes = 1024
/** How long a client may take to send a request that it has begun. */
const requestTimeoutMillis = 60_000

/** A larger response is written after its prefix, instead of being copied behind it. */
const maxCopiedBytes = 16 * 1024

const responseHeaders = { ":status": 200, "content-type": "application/grpc" }
const succeeded = { "grpc-status": "0" }
const withTrailers = { waitForTrailers: true, sendDate: false }
const withoutBody = { endStream: true, sendDate: false }

const deadlineExceeded = EtcdError.make("DeadlineExceeded", "context deadline exceeded")
const requestTimedOut = EtcdError.own(
  "DeadlineExceeded",
  `the request was not complete after ${requestTimeoutMillis / 1000} seconds`
)
const invalidTimeout = EtcdError.own(
  "Internal",
  'invalid grpc-timeout: expected digits and a unit, such as "5S"'
)

/** A call that has arrived. */
interface Incoming {
  readonly stream: ServerHttp2Stream
  readonly name: Methods.Name
  readonly call: Call
  /** Its one message; `undefined` if it has a stream of them. */
  readonly message: Effect.Effect<Buffer, EtcdError.EtcdError> | undefined
}

/** Returns a function that serves a new stream. The call is interrupted when its stream closes. */
export const make = Effect.fnUntraced(function* (routes: Routes, queues: PortQueues) {
  // A `FiberSet` would promote each call to V8's old generation, see `PendingCalls` in the core.
  const run = Effect.runForkWith(yield* Effect.context())
  const queueNames = new Map(Methods.names.map((name) => [name, Methods.queueOf(name)]))
  const byPath = new Map(Methods.names.map((name) => [Methods.pathOf(name), name]))

  const start = (incoming: Incoming, timeoutMillis: number, onEnd?: EndRequest): void => {
    const { name, stream } = incoming
    const method = Methods.any(name)
    const timer = run(awaitDeadline(stream, method, timeoutMillis))
    const fiber = run(handle(incoming, method, routes[name]))
    const interrupt = () => fiber.interruptUnsafe()
    // After a reset, "close" comes only when the requests have been read.
    stream.on("aborted", interrupt).on("close", interrupt)
    fiber.addObserver((exit) => {
      // Node's own map of streams promotes this one, and with it whatever its listeners refer to.
      stream.off("aborted", interrupt).off("close", interrupt)
      timer.interruptUnsafe()
      onEnd?.(Exit.hasInterrupts(exit) ? "abandoned" : "answered")
      end(stream, Exit.isSuccess(exit) ? undefined : statusOf(exit.cause))
    })
    timer.addObserver((exit) => {
      if (!Exit.isSuccess(exit)) return
      end(stream, exit.value)
      interrupt()
      if (exit.value === requestTimedOut) stream.close()
    })
  }

  const startLater = (queue: RequestQueue, incoming: Incoming, timeoutMillis: number): void => {
    const { stream } = incoming
    const abandon = () => onEnd?.("abandoned")
    const onEnd = queue.add({
      start: (waitedMillis) => {
        stream.off("close", abandon)
        if (waitedMillis < timeoutMillis && isWritable(stream))
          return start(incoming, timeoutMillis - waitedMillis, onEnd)
        abandon()
        end(stream, deadlineExceeded)
      },
      refuse: () => end(stream.off("close", abandon), EtcdError.tooManyRequests)
    })
    if (onEnd === undefined) end(stream, EtcdError.tooManyRequests)
    else stream.on("close", abandon)
  }

  return (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, headerBytes: number, peer: Peer): void => {
    if (!isWritable(stream)) return
    const header = (name: string) => headers[name]?.toString()
    if (header(":method") !== "POST" || header("content-type")?.startsWith("application/grpc") !== true)
      return stream.respond({ ":status": 415 }, withoutBody)
    const name = byPath.get(header(":path") ?? "")
    if (name === undefined)
      return end(stream, EtcdError.make("Unimplemented", `unknown method ${header(":path")}`))
    const method = Methods.any(name)
    // Before its message is read, so that a stranger cannot make the node hold one.
    if (peer.refusal !== undefined && method.role !== "anyone") return end(stream, peer.refusal)
    const timeoutMillis = parseTimeout(header("grpc-timeout"))
    if (timeoutMillis === undefined) return end(stream, invalidTimeout)
    const queueName = queueNames.get(name)
    const queue = queueName && queues[queueName]
    const onEnd = queue?.tryStart()
    if (onEnd === undefined && queue?.refusesNew() === true) return end(stream, EtcdError.tooManyRequests)

    const account = peer.openAccount()
    stream.on("close", account.close)
    account.add(headerBytes)
    const call: Call = {
      ...peer,
      account,
      token: header("token") ?? header("authorization"),
      requiresLeader: header("hasleader") === "true",
      isForwarded: header(forwardedHeader) !== undefined
    }
    const message =
      method.kind === "Duplex" ? undefined : GrpcMessages.readOne(stream, account, maxBytesOf(method))
    const incoming = { stream, name, call, message }
    if (queue === undefined || onEnd !== undefined) start(incoming, timeoutMillis, onEnd)
    else startLater(queue, incoming, timeoutMillis)
  }
})

const unitMillis: Record<string, number> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }

/**
 * Milliseconds; `undefined` if the header is invalid. gRPC allows eight digits, but some clients send more.
 */
const parseTimeout = (header: string | undefined): number | undefined => {
  if (header === undefined) return Infinity
  const match = /^(\d{1,19})([HMSmun])$/.exec(header)
  return match === null ? undefined : Math.ceil(Number(match[1]) * unitMillis[match[2]!]!)
}

/** The client's deadline, and ours for its request. A stream of requests may be silent for any time. */
const awaitDeadline = (
  stream: ServerHttp2Stream,
  { kind }: Method.Any,
  timeoutMillis: number
): Effect.Effect<EtcdError.EtcdError> =>
  kind === "Duplex" || timeoutMillis <= requestTimeoutMillis
    ? Effect.as(Effect.sleep(timeoutMillis), deadlineExceeded)
    : Effect.flatMap(Effect.sleep(requestTimeoutMillis), () =>
        stream.readableEnded
          ? Effect.as(Effect.sleep(timeoutMillis - requestTimeoutMillis), deadlineExceeded)
          : Effect.succeed(requestTimedOut)
      )

const maxBytesOf = ({ kind, role }: Method.Any): number =>
  role === "anyone" ? maxCheckBytes : kind === "Unary" ? maxRequestBytes : maxStreamedBytes

const handle = (
  { call, message: only, stream }: Incoming,
  method: Method.Any,
  route: Route
): Effect.Effect<unknown, EtcdError.EtcdError> => {
  const { account } = call
  const decode = (bytes: Buffer): Effect.Effect<object, EtcdError.EtcdError> =>
    isExcessiveProtobuf(method.request().descriptor, bytes)
      ? Effect.fail(EtcdError.tooManyOperations)
      : Effect.try({
          try: () => method.request().decode(bytes),
          catch: (error) => EtcdError.own("InvalidArgument", `invalid request: ${String(error)}`)
        })
  const encode = (messages: ReadonlyArray<object>): Buffer => {
    const bytes = GrpcMessages.frame(messages.map((message) => method.response().encode(message)))
    account.add(bytes.length)
    return bytes
  }
  const request = only && Effect.flatMap(only, decode)
  if ("unary" in route)
    return Effect.flatMap(request!, (message) =>
      Effect.flatMap(route.unary(message, call), (response) => {
        const range = LargeRanges.split(response)
        if (range !== undefined) {
          account.add(range.bytes)
          return writeRange(stream, method, range)
        }
        const bytes = method.response().encode(response)
        account.add(bytes.length)
        if (bytes.length <= maxCopiedBytes) return Effect.succeed(write(stream, GrpcMessages.frame([bytes])))
        write(stream, GrpcMessages.makePrefix(bytes.length))
        return Effect.succeed(write(stream, bytes))
      })
    )

  // The next responses are taken when these have left the process.
  const sendAll = (messages: ReadonlyArray<object>) =>
    Effect.callback<void>((resume) => {
      const bytes = encode(messages)
      write(stream, bytes, () => {
        account.add(-bytes.length)
        resume(Effect.void)
      })
    })
  const respond = (requests: Stream.Stream<object, EtcdError.EtcdError>) =>
    Stream.runDrain(
      route.stream(requests, call, (responses) =>
        Stream.fromEffectDrain(Stream.runForEachArray(responses, sendAll))
      )
    )
  if (request !== undefined) return Effect.flatMap(request, (message) => respond(Stream.succeed(message)))
  return Effect.scoped(
    Effect.flatMap(GrpcMessages.readAll(stream, account, maxBytesOf(method)), (messages) =>
      respond(Stream.mapEffect(messages, decode))
    )
  )
}

/** In protobuf, concatenated messages are one message, with the items of all their lists. */
const writeRange = Effect.fnUntraced(function* (
  stream: ServerHttp2Stream,
  method: Method.Any,
  { chunks, rest }: LargeRanges.LargeRange
) {
  const { encode } = method.response()
  const parts = [encode(rest)]
  for (const kvs of chunks) {
    parts.push(encode({ kvs }))
    yield* Effect.yieldNow
  }
  write(stream, GrpcMessages.makePrefix(parts.reduce((bytes, { length }) => bytes + length, 0)))
  for (const part of parts) write(stream, part)
})

const isWritable = (stream: ServerHttp2Stream): boolean =>
  !stream.closed && !stream.destroyed && !stream.writableEnded

/** If the stream has closed, `onSent` is never called: the call is about to be interrupted. */
const write = (stream: ServerHttp2Stream, bytes: Uint8Array, onSent?: () => void): void => {
  if (!isWritable(stream)) return
  if (!stream.headersSent) stream.respond(responseHeaders, withTrailers)
  stream.write(bytes, onSent)
}

/**
 * Sends the status, unless the call has one. Without a message before it, it is in the headers
 * ("Trailers-Only").
 */
const end = (stream: ServerHttp2Stream, error: EtcdError.EtcdError | undefined): void => {
  if (!isWritable(stream)) return
  const trailers = error === undefined ? succeeded : toTrailers(error)
  if (stream.headersSent) stream.once("wantTrailers", () => stream.sendTrailers(trailers)).end()
  else stream.respond({ ...responseHeaders, "grpc-accept-encoding": "identity", ...trailers }, withoutBody)
}

/** Clients limit trailers to 8 KiB, and one character can take nine bytes. */
const maxStatusLength = 800

const toTrailers = ({ code, message }: EtcdError.EtcdError): OutgoingHttpHeaders => ({
  "grpc-status": String(code),
  // A message can quote a key, and `encodeURI` throws at a lone surrogate.
  "grpc-message": encodeURI(message.slice(0, maxStatusLength).toWellFormed())
})
