/** Serves the routes by gRPC, on connections that the listener has accepted. Each call is a fiber. */
import * as NodeStream from "@effect/platform-node/NodeStream"
import * as Grpc from "@grpc/grpc-js"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import { identity } from "effect/Function"
import * as Stream from "effect/Stream"
import type { ServerHttp2Stream } from "node:http2"
import * as EtcdError from "../protocol/EtcdError.ts"
import { isExcessiveProtobuf } from "../protocol/FieldCount.ts"
import * as Methods from "../protocol/Methods.ts"
import type { Codec } from "../protocol/Table.ts"
import { toBuffer, write } from "../protocol/Wire.ts"
import { type Call, forwardedHeader, maxRequestBytes, type Peer, type Routes } from "./Handlers.ts"
import type { Account } from "./Memory.ts"
import { statusOf } from "./Routes.ts"

const settings: Grpc.ServerOptions = {
  "grpc.enable_channelz": 0,
  "grpc.max_receive_message_length": maxRequestBytes,
  // Each watch stream, lease and lock of a client takes one for a long time.
  "grpc.max_concurrent_streams": 4096,
  // A client that has vanished would keep its watches.
  "grpc.keepalive_time_ms": 60_000,
  "grpc.keepalive_timeout_ms": 20_000,
  "grpc.keepalive_permit_without_calls": 1
}

/** What precedes each message. */
const prefixBytes = 5
/** The requests of streams wait in queues, and have at most two keys. */
const maxStreamedBytes = 16 * 1024

/** Private fields of grpc-js, which has no other way to see a message that is incomplete. bounds.test.ts depends on each. */
interface RawCall {
  readonly stream: ServerHttp2Stream
  readonly metadata: Grpc.Metadata
  incomingEncoding: string
}

/** `peerAt` gets the client's `host:port`. */
export const make = Effect.fnUntraced(function* (routes: Routes, peerAt: (address: string) => Peer) {
  const run = yield* FiberSet.makeRuntime()
  const accounts = new WeakMap<Grpc.Metadata, Account>()
  const meter: Grpc.ServerInterceptor = (_, call) => {
    const raw = call as unknown as RawCall
    const account = peerAt(call.getPeer()).openAccount()
    accounts.set(raw.metadata, account)
    raw.stream.on("data", (chunk) => account.add(chunk.length)).once("close", account.close)
    // A compressed message would grow a thousandfold before it is counted. With an unknown encoding, it gets Unimplemented.
    if (raw.incomingEncoding !== "identity") raw.incomingEncoding += " (turn compression off)"
    // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- grpc-js needs only the interface, and a wrapper costs CPU time
    return call as Grpc.ServerInterceptingCall
  }
  const server = yield* Effect.acquireRelease(
    Effect.sync(() => new Grpc.Server({ ...settings, interceptors: [meter] })),
    (opened) => Effect.sync(() => opened.forceShutdown())
  )

  const callOf = (call: Pick<Grpc.ServerUnaryCall<object, object>, "metadata" | "getPeer">): Call => {
    const header = (name: string) => call.metadata.get(name)[0]?.toString()
    return {
      ...peerAt(call.getPeer()),
      account: accounts.get(call.metadata)!,
      token: header("token") ?? header("authorization"),
      requiresLeader: header("hasleader") === "true",
      isForwarded: header(forwardedHeader) !== undefined
    }
  }

  for (const name of Methods.names) {
    const route = routes[name]
    const { request, response } = Methods.any(name)
    const register = (type: "unary" | "bidi", handle: Grpc.UntypedHandleCall) =>
      server.register<Buffer, Buffer>(Methods.pathOf(name), handle, identity, identity, type)
    const encode = (message: object, account: Account) => {
      const bytes = toBuffer(response().encode(message))
      account.add(bytes.byteLength)
      return bytes
    }

    if ("unary" in route) {
      register("unary", (call: Grpc.ServerUnaryCall<Buffer, Buffer>, answer: Grpc.sendUnaryData<Buffer>) => {
        const fiber = run(
          decode(request(), call.request).pipe(
            Effect.flatMap((message) => route.unary(message, callOf(call))),
            Effect.map((message) => encode(message, accounts.get(call.metadata)!))
          )
        )
        call.once("cancelled", () => fiber.interruptUnsafe())
        fiber.addObserver((exit) =>
          Exit.isSuccess(exit) ? answer(null, exit.value) : answer(toStatus(statusOf(exit.cause)))
        )
      })
      continue
    }
    register("bidi", (call: Grpc.ServerDuplexStream<Buffer, Buffer>) => {
      const account = accounts.get(call.metadata)!
      const requests = NodeStream.fromReadable<Buffer, EtcdError.EtcdError>({
        evaluate: () => call,
        onError: (error) => EtcdError.make("Canceled", String(error)),
        closeOnDone: false
      }).pipe(
        Stream.mapEffect((bytes) => {
          account.add(-prefixBytes - bytes.byteLength)
          return bytes.byteLength > maxStreamedBytes
            ? Effect.fail(EtcdError.requestTooLarge)
            : decode(request(), bytes)
        })
      )
      const send = (responses: Stream.Stream<object, EtcdError.EtcdError>) =>
        Stream.runForEachArray(responses, (messages) => {
          const chunks = Arr.map(messages, (message) => encode(message, account))
          return Effect.map(write(call, chunks), () =>
            chunks.forEach(({ byteLength }) => account.add(-byteLength))
          )
        }).pipe(Stream.fromEffectDrain)
      const fiber = run(Stream.runDrain(route.stream(requests, callOf(call), send)))
      call.once("cancelled", () => fiber.interruptUnsafe())
      fiber.addObserver((exit) =>
        Exit.isSuccess(exit) ? call.end() : call.emit("error", toStatus(statusOf(exit.cause)))
      )
    })
  }

  return server.createConnectionInjector(Grpc.ServerCredentials.createInsecure())
})

const decode = (codec: Codec<object>, bytes: Buffer): Effect.Effect<object, EtcdError.EtcdError> =>
  isExcessiveProtobuf(codec.descriptor, bytes)
    ? Effect.fail(EtcdError.tooManyOperations)
    : Effect.try({
        try: () => codec.decode(bytes),
        catch: (error) => EtcdError.own("InvalidArgument", `invalid request: ${String(error)}`)
      })

/** grpc-js would throw at a lone surrogate, which a key can have. */
const toStatus = ({ code, message }: EtcdError.EtcdError) => ({ code, details: message.toWellFormed() })
