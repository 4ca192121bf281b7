/**
 * Carries the messages of an `RpcServer` over the WebSockets of pages. Effect's own protocol trusts the shape
 * of a message, reads on after an invalid one, and cannot send a message in fragments.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { ExitEncoded, FromClientEncoded, FromServerEncoded, RequestEncoded } from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import type * as Socket from "effect/socket/Socket"
import type { ApiError } from "../ApiError.ts"
import { Server } from "./Admission.ts"
import * as Fragments from "./Fragments.ts"
import * as Rpcs from "./Rpcs.ts"
import * as SocketQueue from "./SocketQueue.ts"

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

/** The values of a chunk are JSON text already, see `SocketQueries.ts`. */
const encode = (message: FromServerEncoded): string =>
  message._tag === "Chunk"
    ? `{"_tag":"Chunk","requestId":${JSON.stringify(message.requestId)},"values":[${message.values.join(",")}]}`
    : JSON.stringify(message)

const hasRun = (exit: ExitEncoded<unknown, unknown>) =>
  exit._tag === "Success" || exit.cause.some((reason) => reason._tag === "Fail" && Rpcs.hasRun(reason.error))

/** The reader of the socket fails too, and ends it. */
const logWriteError = (error: Socket.SocketError) => Effect.logDebug("A socket write failed", error)

/**
 * A write to a client that does not read waits, and keeps its whole request in memory. No limit of calls
 * counts a request that is refused, or `hello`. So the server stops reading a socket while this many of its
 * writes wait.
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

/** Roughly the memory that a waiting call needs besides its frame. */
const waitingOverheadBytes = 1024

export interface Options {
  /** Gets each request with the size of its frame, and returns the request that the `RpcServer` is to run. */
  readonly route: (request: Request, bytes: number) => RequestEncoded
  /**
   * In which of the port's queues a method waits. Live queries have none, because they open in time slices of
   * their own.
   */
  readonly kindOf: (name: string) => SocketQueue.Call["kind"] | undefined
  /** The error for a call beyond `SocketQueue.maxCalls`. */
  readonly refuseExcess: Effect.Effect<ApiError>
}

interface Client extends ReturnType<typeof makeSender> {
  readonly id: number
  readonly queue: SocketQueue.SocketQueue
  /** Counts bytes against the limit of the socket's caller, until the returned function is called. */
  readonly countWaiting: (bytes: number) => Effect.Effect<() => void, ApiError>
  /** Forks with the services of the socket. */
  readonly runFork: (effect: Effect.Effect<void>) => void
}

export const make = Effect.fnUntraced(function* ({ kindOf, refuseExcess, route }: Options) {
  const clients = new Map<number, Client>()
  const disconnects = yield* Queue.make<number>()
  let nextClientId = 0
  let deliver!: (clientId: number, message: FromClientEncoded) => Effect.Effect<void>

  const send = (clientId: number, message: FromServerEncoded) =>
    Effect.suspend(() => {
      const client = clients.get(clientId)
      if (message._tag === "Exit") client?.queue.end(message.requestId, "answered", hasRun(message.exit))
      return client?.send(message) ?? Effect.void
    }).pipe(Effect.catch(logWriteError))

  const protocol = yield* RpcServer.Protocol.make((write) => {
    deliver = write
    return Effect.succeed({
      send,
      disconnects,
      end: () => Effect.void,
      clientIds: Effect.sync(() => new Set(clients.keys())),
      initialMessage: Effect.succeedNone,
      supportsAck: true,
      supportsTransferables: false,
      supportsSpanPropagation: false,
      supportsNotifications: false,
      codecFor: RpcSerialization.json.codecFor
    })
  })

  /** Answers without the `RpcServer`, whose fiber and Schemas would cost nearly as much as the command. */
  const refuse = (client: Client, id: Request["id"], error: ApiError) =>
    send(client.id, {
      _tag: "Exit",
      requestId: id,
      exit: { _tag: "Failure", cause: [{ _tag: "Fail", error }] }
    })

  /**
   * A waiting call keeps only the text of its frame, and parses it again when it starts, because parsed JSON
   * can take twenty times the memory that was counted. So no closure in here may refer to `payload`.
   */
  const enqueue = (
    client: Client,
    kind: SocketQueue.Call["kind"],
    { id, payload, tag }: Request,
    text: string
  ) => {
    const bytes = Buffer.byteLength(text)
    const fields: Record<string, unknown> = Predicate.isObject(payload) ? payload : {}
    const [key, follows] = [fields["key"], fields["follows"]].map(SocketQueue.toKey)
    // A large call never waits.
    const parsed = bytes > Rpcs.maxWaitingBytes ? { payload } : undefined
    const start = () => {
      const request: Request = {
        _tag: "Request",
        id,
        tag,
        payload: (parsed ?? (JSON.parse(text) as Request)).payload
      }
      client.runFork(deliver(client.id, route(request, bytes)))
    }
    const add = (uncount: () => void) => {
      if (!clients.has(client.id)) return uncount()
      const release = () => {
        text = ""
        uncount()
      }
      client.queue.add({
        id,
        kind,
        bytes,
        key,
        follows,
        start,
        release,
        refuse: (error) => client.runFork(refuse(client, id, error))
      })
    }
    return client.countWaiting(bytes + waitingOverheadBytes).pipe(
      Effect.map(add),
      Effect.uninterruptible,
      Effect.catch((error) => refuse(client, id, error))
    )
  }

  const receiveRequest = (client: Client, request: Request, text: string): Effect.Effect<void, BadFrame> => {
    if (client.queue.has(request.id)) return Effect.fail(new BadFrame())
    const kind = kindOf(request.tag)
    if (kind === undefined) return deliver(client.id, route(request, Buffer.byteLength(text)))
    return client.queue.isFull(kind)
      ? Effect.flatMap(refuseExcess, (error) => refuse(client, request.id, error))
      : enqueue(client, kind, request, text)
  }

  const receive = (client: Client, frame: string | Uint8Array): Effect.Effect<void, BadFrame> => {
    const text = Predicate.isString(frame) ? frame : new TextDecoder().decode(frame)
    const message = Option.getOrUndefined(decodeMessage(text))
    if (message === undefined) return Effect.fail(new BadFrame())
    if (message._tag === "Request") return receiveRequest(client, message, text)
    if (message._tag !== "Interrupt") return deliver(client.id, message)
    // The `RpcServer` does not know a call that still waits, and would answer at the cost of a fiber.
    const isWaiting = client.queue.isWaiting(message.requestId)
    client.queue.end(message.requestId, "abandoned")
    return isWaiting ? Effect.void : deliver(client.id, message)
  }

  /** Upgrades the current request, and serves its socket until it fails, which includes a close. */
  const serve = Effect.fnUntraced(function* (countWaiting: Client["countWaiting"]) {
    const request = yield* HttpServerRequest
    const socket = yield* Effect.orDie(request.upgrade)
    const writer = yield* socket.writer
    const { onProgress, queues } = yield* Server
    const client: Client = {
      ...makeSender(writer),
      id: nextClientId++,
      queue: SocketQueue.make(queues),
      countWaiting,
      runFork: Effect.runForkWith(yield* Effect.context())
    }
    yield* Effect.acquireRelease(
      Effect.sync(() => clients.set(client.id, client)),
      () => {
        clients.delete(client.id)
        client.queue.close()
        return Queue.offer(disconnects, client.id)
      }
    )
    const { pull } = yield* socket.reader
    onProgress(request.source, Effect.catch(writer.write(Fragments.empty), logWriteError))
    const receiveAll = Effect.flatMap(pull, (frames) =>
      Effect.forEach(
        frames,
        (frame) => client.hasCapacity.whenOpen(Effect.suspend(() => receive(client, frame))),
        { discard: true }
      )
    )
    return yield* Effect.forever(receiveAll, { disableYield: true })
  })

  return { protocol, serve }
})
