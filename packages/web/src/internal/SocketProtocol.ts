/**
 * Carries the messages of an `RpcServer` over the WebSockets of pages. Effect's own protocol trusts the shape of a message, reads
 * on after an invalid one, and cannot send a message in fragments.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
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

/**
 * A write to a client that does not read waits, and keeps its whole request in memory. No limit of calls counts a request that
 * is refused, or `whoAmI`. So the server stops reading a socket while this many of its writes wait.
 */
const maxWaitingWrites = 16

const makeSender = (writer: Socket.Writer) => {
  const hasCapacity = Latch.makeUnsafe(true)
  let waiting = 0
  const endWrite = Effect.sync(() => {
    if (waiting-- === maxWaitingWrites) hasCapacity.openUnsafe()
  })
  // `writeAll` hands over all fragments at once, so no other message gets between them.
  const send = (message: FromServerEncoded) =>
    Effect.suspend(() => {
      const write = writer.writeAll(Fragments.split(encode(message)))
      if (++waiting === maxWaitingWrites) hasCapacity.closeUnsafe()
      return Effect.ensuring(write, endWrite)
    })
  return { send, hasCapacity }
}

/** `route` gets each request with the size of its frame, and returns the request that the `RpcServer` is to run. */
export const make = Effect.fnUntraced(function* (route: (request: Request, bytes: number) => RequestEncoded) {
  const senders = new Map<number, ReturnType<typeof makeSender>>()
  const disconnects = yield* Queue.make<number>()
  let nextClientId = 0
  let deliver!: (clientId: number, message: FromClientEncoded) => Effect.Effect<void>

  const send = (clientId: number, message: FromServerEncoded) =>
    Effect.suspend(() => senders.get(clientId)?.send(message) ?? Effect.void).pipe(
      Effect.catch(logWriteError)
    )

  const protocol = yield* RpcServer.Protocol.make((write) => {
    deliver = write
    return Effect.succeed({
      send,
      disconnects,
      end: () => Effect.void,
      clientIds: Effect.sync(() => new Set(senders.keys())),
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
    const sender = makeSender(writer)
    const clientId = nextClientId++
    yield* Effect.acquireRelease(
      Effect.sync(() => senders.set(clientId, sender)),
      () => {
        senders.delete(clientId)
        return Queue.offer(disconnects, clientId)
      }
    )
    const { pull } = yield* socket.reader
    const { onProgress } = yield* Server
    onProgress(request.source, Effect.catch(writer.write(Fragments.empty), logWriteError))
    const receiveAll = Effect.flatMap(pull, (frames) =>
      Effect.forEach(
        frames,
        (frame) => sender.hasCapacity.whenOpen(Effect.suspend(() => receive(clientId, frame))),
        { discard: true }
      )
    )
    return yield* Effect.forever(receiveAll, { disableYield: true })
  })

  return { protocol, serve }
})
