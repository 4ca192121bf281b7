/**
 * Carries the messages of Effect's `RpcServer` over the WebSockets of pages, for `SocketHandler`. Effect's
 * own socket protocol does not suit untrusted clients on slow links: it trusts the shape of a message, keeps
 * reading after an invalid one, and cannot send a message in fragments (see `Fragments`).
 *
 * Commands and one-time queries first wait in their socket's `SocketQueue`, and reach the `RpcServer` only
 * when they may start. Other requests go to it directly. A call that is over a limit fails alone, but an
 * invalid frame closes its socket.
 */
import { Utf8 } from "@effect-raft/transport-tcp/unstable-http"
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
import * as Socket from "effect/socket/Socket"
import type { ApiError } from "../ApiError.ts"
import { Server } from "./Admission.ts"
import * as Fragments from "./Fragments.ts"
import * as Rpcs from "./Rpcs.ts"
import * as SocketQueue from "./SocketQueue.ts"

/** A frame is no valid message, or reuses the id of a call that is still in the `SocketQueue`. */
export class BadFrame extends Data.TaggedError("BadFrame") {}

/** Closes a socket with the code that RFC 6455 has for a text that is not UTF-8. */
const notUtf8 = new Socket.CloseEvent(1007, "A message is not UTF-8")

const RequestId = Schema.Union([Schema.Int, Schema.String.check(Schema.isMaxLength(64))])
const Request = Schema.TaggedStruct("Request", { id: RequestId, tag: Schema.String, payload: Schema.Unknown })
export type Request = typeof Request.Type

/**
 * Decoding drops all other fields, so a client cannot set a request's headers, or the flags that turn off
 * backpressure.
 */
const decodeMessage = Schema.decodeUnknownOption(
  Schema.fromJsonString(
    Schema.Union([
      Request,
      Schema.Struct({ _tag: Schema.Literals(["Ack", "Interrupt"]), requestId: RequestId }),
      Schema.Struct({ _tag: Schema.Literals(["Ping", "Eof"]) })
    ])
  )
)

/** Chunks belong to the stream of states, whose values `SocketQueries` has already turned into JSON text. */
const encode = (message: FromServerEncoded): string =>
  message._tag === "Chunk"
    ? `{"_tag":"Chunk","requestId":${JSON.stringify(message.requestId)},"values":[${message.values.join(",")}]}`
    : JSON.stringify(message)

/**
 * Whether a command with this result has run in the state machine, so that the one that follows it may start.
 */
const hasRun = (exit: ExitEncoded<unknown, unknown>) =>
  exit._tag === "Success" || exit.cause.some((reason) => reason._tag === "Fail" && Rpcs.hasRun(reason.error))

/** A failed write needs no further handling, because the socket's reader fails too, which ends `serve`. */
const logWriteError = (error: Socket.SocketError) => Effect.logDebug("A socket write failed", error)

/**
 * The server stops reading a socket while this many of its writes are waiting. If a client does not read,
 * each reply waits, and keeps its whole request in memory. The limits on calls do not bound that memory,
 * because they count neither refused requests nor `hello`.
 */
const maxWaitingWrites = 16

/** Returns the function that writes to one socket, and a latch that is closed at `maxWaitingWrites`. */
const makeSender = (writer: Socket.Writer) => {
  const hasCapacity = Latch.makeUnsafe(true)
  let waitingWrites = 0
  const endWrite = Effect.sync(() => {
    const wasAtLimit = waitingWrites === maxWaitingWrites
    waitingWrites--
    if (wasAtLimit) hasCapacity.openUnsafe()
  })
  const send = (message: FromServerEncoded) =>
    Effect.suspend(() => {
      // `writeAll` hands over all fragments at once, so no other message gets between them.
      const write = writer.writeAll(Fragments.split(encode(message)))
      waitingWrites++
      if (waitingWrites === maxWaitingWrites) hasCapacity.closeUnsafe()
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
   * In which of the web port's queues the calls of a method wait. It is `undefined` for anything but a
   * command or a one-time query. Live queries need no queue, because they wait for time slices of their own.
   */
  readonly kindOf: (name: string) => SocketQueue.Call["kind"] | undefined
  /** The error for a call beyond `SocketQueue.maxCalls`. */
  readonly refuseExcess: Effect.Effect<ApiError>
}

/** One open socket. */
interface Client extends ReturnType<typeof makeSender> {
  readonly id: number
  readonly queue: SocketQueue.SocketQueue
  /**
   * Counts the bytes of a waiting call towards the limits of the socket's caller and of the server, until the
   * returned function is called. Fails at such a limit.
   */
  readonly countWaiting: (bytes: number) => Effect.Effect<() => void, ApiError>
  /** Forks with the services of the socket. */
  readonly runFork: (effect: Effect.Effect<void>) => void
}

/** Returns the `protocol` for one `RpcServer`, and `serve`, which connects a socket to it. */
export const make = Effect.fnUntraced(function* ({ kindOf, refuseExcess, route }: Options) {
  const clients = new Map<number, Client>()
  /** Tells the `RpcServer` the ids of closed sockets, so that it interrupts their calls. */
  const disconnects = yield* Queue.make<number>()
  let nextClientId = 0
  /** Passes a message to the `RpcServer`. It is set while `protocol` is made, below. */
  let deliver!: (clientId: number, message: FromClientEncoded) => Effect.Effect<void>

  /** Sends a message, unless its socket has closed. An `Exit` also ends its call in the `SocketQueue`. */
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

  /**
   * Fails a call. This bypasses the `RpcServer`, whose fiber and Schemas would make a refusal cost nearly as
   * much as running the command.
   */
  const refuse = (client: Client, id: Request["id"], error: ApiError) =>
    send(client.id, {
      _tag: "Exit",
      requestId: id,
      exit: { _tag: "Failure", cause: [{ _tag: "Fail", error }] }
    })

  /**
   * Adds a command or one-time query to the socket's queue, or refuses it if too many bytes are waiting.
   *
   * A waiting call keeps only the text of its frame, and parses it again when it starts, because parsed JSON
   * can take twenty times the memory that we count for it. So no closure in this function may refer to
   * `payload` or `fields`.
   */
  const enqueue = (
    client: Client,
    kind: SocketQueue.Call["kind"],
    { id, payload, tag }: Request,
    text: string
  ) => {
    const bytes = Buffer.byteLength(text)
    const fields: Record<string, unknown> = Predicate.isObject(payload) ? payload : {}
    const key = SocketQueue.toKey(fields["key"])
    const follows = SocketQueue.toKey(fields["follows"])
    // A large call never waits, so it can keep its payload and need not be parsed twice.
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
    const add = (stopCounting: () => void) => {
      // If the socket has closed meanwhile, its queue would never release the call.
      if (!clients.has(client.id)) return stopCounting()
      const release = () => {
        // The queue keeps this closure while the call runs, so let go of the text that no longer counts.
        text = ""
        stopCounting()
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
    // An interruption between counting the bytes and adding the call would leave them counted forever.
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

  const receive = (client: Client, text: string): Effect.Effect<void, BadFrame> => {
    const message = Option.getOrUndefined(decodeMessage(text))
    if (message === undefined) return Effect.fail(new BadFrame())
    if (message._tag === "Request") return receiveRequest(client, message, text)
    if (message._tag !== "Interrupt") return deliver(client.id, message)
    // The page has cancelled a call. If it is still waiting, the `RpcServer` has never seen it, and would
    // only spend a fiber on answering the cancellation.
    const isWaiting = client.queue.isWaiting(message.requestId)
    client.queue.end(message.requestId, "abandoned")
    return isWaiting ? Effect.void : deliver(client.id, message)
  }

  /**
   * Upgrades the current HTTP request, and serves its WebSocket. It never succeeds: when the socket closes,
   * even normally, it fails with a `SocketError`.
   */
  const serve = Effect.fnUntraced(function* (countWaiting: Client["countWaiting"]) {
    const request = yield* HttpServerRequest
    const socket = yield* Effect.orDie(request.upgrade)
    const writer = yield* socket.writer
    const { onProgress, queues } = yield* Server
    const id = nextClientId
    nextClientId++
    const client: Client = {
      ...makeSender(writer),
      id,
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
    // While a large message is arriving, empty fragments show the page that the server is alive.
    onProgress(request.source, Effect.catch(writer.write(Fragments.empty), logWriteError))
    // The WebSocket library has checked a text frame, but not a binary one.
    const receiveFrame = (frame: string | Uint8Array) =>
      Predicate.isString(frame)
        ? receive(client, frame)
        : Option.match(Utf8.decode(frame), {
            onSome: (text) => receive(client, text),
            onNone: () => Effect.andThen(writer.write(notUtf8), Effect.fail(new BadFrame()))
          })
    const receiveAll = Effect.flatMap(pull, (frames) =>
      Effect.forEach(
        frames,
        (frame) => client.hasCapacity.whenOpen(Effect.suspend(() => receiveFrame(frame))),
        { discard: true }
      )
    )
    return yield* Effect.forever(receiveAll, { disableYield: true })
  })

  return { protocol, serve }
})
