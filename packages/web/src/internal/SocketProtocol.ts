/**
 * Carries the messages of an `RpcServer` over the WebSockets of pages. Effect's own protocol trusts the shape of a message, reads
 * on after an invalid one, and cannot send a message in fragments.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { FromClientEncoded, FromServerEncoded, RequestEncoded } from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import type * as Socket from "effect/socket/Socket"
import { Server } from "./Admission.ts"
import * as Fragments from "./Fragments.ts"

export class BadFrame extends Data.TaggedError("BadFrame") {}

const RequestId = Schema.Union([Schema.Int, Schema.String.check(Schema.isMaxLength(64))])
const Request = Schema.TaggedStruct("Request", { id: RequestId, tag: Schema.String, payload: Schema.Unknown })
export type Request = typeof Request.Type

/** This also drops the headers of a request, and the flags that turn off backpressure. */
const decodeMessage = Schema.decodeUnknownOption(
  Schema.fromJsonString(
    Schema.Union([
      Request,
      Schema.Struct({ _tag: Schema.Literals(["Ack", "Interrupt"]), requestId: RequestId }),
      Schema.Struct({ _tag: Schema.Literals(["Ping", "Eof"]) })
    ])
  )
)

/** The values of a chunk are JSON text already, see `Calls.subscribe`. */
const encode = (message: FromServerEncoded): string =>
  message._tag === "Chunk"
    ? `{"_tag":"Chunk","requestId":${JSON.stringify(message.requestId)},"values":[${message.values.join(",")}]}`
    : JSON.stringify(message)

/** The reader of the socket fails too, and ends it. */
const logWriteError = (error: Socket.SocketError) => Effect.logDebug("A write to a socket has failed", error)

/** `route` gets each request with the size of its frame, and returns the request that the `RpcServer` is to run. */
export const make = Effect.fnUntraced(function* (route: (request: Request, bytes: number) => RequestEncoded) {
  const writers = new Map<number, Socket.Writer>()
  const disconnects = yield* Queue.make<number>()
  let nextClientId = 0
  let deliver!: (clientId: number, message: FromClientEncoded) => Effect.Effect<void>

  // `writeAll` hands over all fragments at once, so no other message gets between them.
  const send = (clientId: number, message: FromServerEncoded) =>
    Effect.suspend(
      () => writers.get(clientId)?.writeAll(Fragments.split(encode(message))) ?? Effect.void
    ).pipe(Effect.catch(logWriteError))

  const protocol = yield* RpcServer.Protocol.make((write) => {
    deliver = write
    return Effect.succeed({
      send,
      disconnects,
      end: () => Effect.void,
      clientIds: Effect.sync(() => new Set(writers.keys())),
      initialMessage: Effect.succeedNone,
      supportsAck: true,
      supportsTransferables: false,
      supportsSpanPropagation: false,
      supportsNotifications: false,
      codecFor: RpcSerialization.json.codecFor
    })
  })

  const receive = (clientId: number, frame: string | Uint8Array): Effect.Effect<void, BadFrame> => {
    const text = Predicate.isString(frame) ? frame : new TextDecoder().decode(frame)
    const message = Option.getOrUndefined(decodeMessage(text))
    if (message === undefined) return Effect.fail(new BadFrame())
    return deliver(clientId, message._tag === "Request" ? route(message, Buffer.byteLength(frame)) : message)
  }

  /** Upgrades the current request, and serves its socket until it fails, which includes a close. */
  const serve = Effect.gen(function* () {
    const request = yield* HttpServerRequest
    const socket = yield* Effect.orDie(request.upgrade)
    const writer = yield* socket.writer
    const clientId = nextClientId++
    yield* Effect.acquireRelease(
      Effect.sync(() => writers.set(clientId, writer)),
      () => {
        writers.delete(clientId)
        return Queue.offer(disconnects, clientId)
      }
    )
    const { pull } = yield* socket.reader
    const { onProgress } = yield* Server
    onProgress(request.source, Effect.catch(writer.write(Fragments.empty), logWriteError))
    const receiveAll = Effect.flatMap(pull, (frames) =>
      Effect.forEach(frames, (frame) => receive(clientId, frame), { discard: true })
    )
    return yield* Effect.forever(receiveAll, { disableYield: true })
  })

  return { protocol, serve }
})
