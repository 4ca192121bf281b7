/** The server's side of a page's WebSocket. Its caller is that of the upgrade; no message can change it. */
import type { Caller } from "@effect-raft/core/Caller"
import type { Contract } from "@effect-raft/core/Contract"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { FromServerEncoded } from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import * as Socket from "effect/socket/Socket"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import { type Admission, maxBodyBytes, Server } from "./Admission.ts"
import * as Calls from "./Calls.ts"
import * as Errors from "./Errors.ts"
import * as Rpcs from "./Rpcs.ts"

class Connection extends Context.Service<
  Connection,
  {
    readonly caller: Caller
    readonly endMillis: number
    readonly close: Effect.Effect<unknown>
    readonly badFrame: Deferred.Deferred<void>
    calls: number
  }
>()("@effect-raft/web/Connection") {}

/** What Node allows for a URL. A live query keeps its input in memory. */
const maxQueryBytes = 16 * 1024

const RequestId = Schema.Union([Schema.Int, Schema.String.check(Schema.isMaxLength(64))])

/** `RpcServer` trusts the shape of a message. This also drops its headers, and the flags that turn off backpressure. */
const decodeMessage = Schema.decodeUnknownOption(
  Schema.fromJsonString(
    Schema.Union([
      Schema.TaggedStruct("Request", { id: RequestId, tag: Schema.String, payload: Schema.Unknown }),
      Schema.Struct({ _tag: Schema.Literals(["Ack", "Interrupt"]), requestId: RequestId }),
      Schema.Struct({ _tag: Schema.Literals(["Ping", "Eof"]) })
    ])
  )
)

const isKeyed = Schema.is(Schema.Struct({ key: Schema.String, input: Schema.Unknown }))

/** A request that cannot be served becomes a call of this method, so that it fails alone and with an `ApiError`. */
const refuse = "~refuse"

/** Tells a handler the size of its frame. No header of the upgrade can add to it, because HTTP forbids this name. */
const sizeHeader = "frame bytes"

interface Metadata {
  readonly headers: Readonly<Record<string, string>>
}

/** The values of a chunk are JSON text already, see `Calls.subscribe`. */
const encode = (response: unknown): string => {
  const message = response as FromServerEncoded
  return message._tag === "Chunk"
    ? `{"_tag":"Chunk","requestId":${JSON.stringify(message.requestId)},"values":[${message.values.join(",")}]}`
    : JSON.stringify(message)
}

const makeSerialization = (
  { commands = {}, queries = {} }: Contract,
  service: object,
  maxCommandBytes: number
): RpcSerialization.RpcSerialization["Service"] => {
  const findRefusal = (name: string, payload: unknown, bytes: number) => {
    const isCommand = Object.hasOwn(commands, name)
    if (!isCommand && !Object.hasOwn(queries, name))
      return Calls.apisDiffer(service)
        ? Calls.deployInProgress
        : Errors.make(400, `This server has no method ${name.slice(0, 100)}; reload the page`)
    if (isCommand && !isKeyed(payload))
      return Errors.make(400, "The payload of a command must be { key, input }")
    const maxBytes = isCommand ? maxCommandBytes : maxQueryBytes
    return bytes > maxBytes
      ? Errors.make(413, `The input is too large; at most ${maxBytes} bytes are allowed`)
      : undefined
  }
  /** It must not throw, because `RpcServer` would log each bad frame, answer it, and read on. */
  const decode = (frame: string | Uint8Array, badFrame: Deferred.Deferred<void>) => {
    if (Deferred.isDoneUnsafe(badFrame)) return []
    const message = Option.getOrUndefined(
      decodeMessage(Predicate.isString(frame) ? frame : new TextDecoder().decode(frame))
    )
    if (message === undefined) {
      Deferred.doneUnsafe(badFrame, Effect.void)
      return []
    }
    if (message._tag !== "Request") return [message]
    const bytes = Buffer.byteLength(frame)
    const refusal = findRefusal(message.tag, message.payload, bytes)
    return [
      { ...message, headers: [[sizeHeader, `${bytes}`]], ...(refusal && { tag: refuse, payload: refusal }) }
    ]
  }
  return {
    ...RpcSerialization.json,
    // `RpcServer` calls this in the fiber of each socket.
    makeUnsafe: () => {
      const { badFrame } = Context.getUnsafe(Fiber.getCurrent()!.context, Connection)
      return { decode: (frame) => decode(frame, badFrame), encode }
    }
  }
}

/** `outdated` completes when the node has lost its cluster. It would still answer pings, so it must send its pages away. */
export const make = Effect.fnUntraced(function* (
  contract: Contract,
  service: object,
  admission: Admission,
  outdated: Effect.Effect<void>
) {
  const { commands = {}, queries = {} } = contract

  const admit = Effect.gen(function* () {
    const connection = yield* Connection
    // A server that was frozen still has requests in its sockets, whose keys the cluster may have forgotten.
    if ((yield* Clock.currentTimeMillis) > connection.endMillis) {
      yield* connection.close
      return yield* Effect.fail(Errors.make(503, "The socket has expired; connect again"))
    }
    const calls = yield* Effect.acquireRelease(
      Effect.sync(() => ++connection.calls),
      () => Effect.sync(() => connection.calls--)
    )
    if (calls > admission.callsPerSocket) {
      yield* admission.report(
        "callsPerSocket",
        `has refused a request, because its socket has ${admission.callsPerSocket} calls and live queries (limits.callsPerSocket)`
      )
      return yield* Effect.fail(
        Errors.make(
          429,
          `A socket may have at most ${admission.callsPerSocket} calls and live queries; end one first`
        )
      )
    }
    return connection
  })

  const textQueries = Record.map(queries, (method) => ({ ...method, success: Schema.String }))
  const group = Rpcs.make({ commands, queries: { ...textQueries, [refuse]: {} } }, () => Schema.Any)
  const handlers = yield* group.toHandlers({
    ...Record.map(commands, (method, name) => {
      const { call } = Calls.make(service, name, method, admission.failures)
      return ({ input, key }: { readonly input: unknown; readonly key: string }, { headers }: Metadata) =>
        Effect.flatMap(admit, ({ caller }) =>
          admission.runCommand(caller, Number(headers[sizeHeader]), call(caller, input, key))
        )
    }),
    ...Record.map(queries, (method, name) => {
      const { subscribe } = Calls.make(service, name, method, admission.failures)
      return (input: unknown, { headers }: Metadata) =>
        admit.pipe(
          Effect.tap(({ caller }) => admission.countSubscription(caller, Number(headers[sizeHeader]))),
          Effect.tap(admission.awaitTurn),
          Effect.map((connection) => subscribe(connection.caller, input, connection.close)),
          Stream.unwrap
        )
    }),
    [refuse]: (refusal: unknown) => Stream.fail(refusal)
  } as never) as Effect.Effect<Context.Context<unknown>>

  // By default, one defect would end all calls of its socket.
  const serve = yield* RpcServer.toHttpEffectWebsocket(group, {
    disableFatalDefects: true,
    disableTracing: true
  }).pipe(
    Effect.provideService(
      RpcSerialization.RpcSerialization,
      makeSerialization(contract, service, yield* maxBodyBytes)
    ),
    Effect.provideContext(handlers)
  )

  return Effect.fnUntraced(function* (caller: Caller) {
    const request = yield* HttpServerRequest
    if (request.headers["upgrade"]?.toLowerCase() !== "websocket")
      return yield* Effect.fail(
        Errors.make(400, "Expected a WebSocket. A proxy must pass on the headers Upgrade and Connection")
      )
    yield* admission.countSocket(caller)
    yield* admission.countStream(caller)
    yield* admission.awaitTurn
    const endMillis = (yield* Clock.currentTimeMillis) + admission.maxAgeMillis
    const ended = yield* Deferred.make<void>()
    const badFrame = yield* Deferred.make<void>()
    const connection = { caller, endMillis, badFrame, close: Deferred.succeed(ended, undefined), calls: 0 }
    const { setBusy } = yield* Server
    setBusy(request.source, () => connection.calls > 0)
    const served = Effect.provideService(serve, Connection, connection).pipe(
      Effect.asVoid,
      // A broken connection, an oversized frame or a repeated request id is the client's matter, and must not fill the log.
      Effect.catchCause((cause) =>
        Cause.hasInterruptsOnly(cause) || Socket.isSocketError(Cause.squash(cause))
          ? Effect.logDebug("A socket has failed", cause)
          : Effect.failCause(cause)
      )
    )
    const misused = Effect.andThen(
      Deferred.await(badFrame),
      admission.report("badFrame", "has closed a socket that sent an invalid frame")
    )
    for (const end of [outdated, admission.expired, misused, served])
      if (!Deferred.isDoneUnsafe(ended))
        yield* Effect.forkScoped(Deferred.into(end, ended), { startImmediately: true })
    // Unlike a race, this leaves all cleanup until the socket has a time slice, also after an interruption.
    yield* Effect.ensuring(Deferred.await(ended), admission.awaitTurn)
    // It is sent only if the socket has not opened.
    return HttpServerResponse.empty({ status: 503 })
  })
})
