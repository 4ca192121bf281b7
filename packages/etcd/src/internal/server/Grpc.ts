/** Serves the routes by gRPC, on connections that the listener has accepted. Each call is a fiber. */
import * as NodeStream from "@effect/platform-node/NodeStream"
import * as Grpc from "@grpc/grpc-js"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import * as Methods from "../protocol/Methods.ts"
import { toBuffer, write } from "../protocol/Wire.ts"
import { type Call, forwardedHeader, maxRequestBytes, type Peer, type Routes } from "./Handlers.ts"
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

/** `peerAt` gets the client's `host:port`. */
export const make = Effect.fnUntraced(function* (routes: Routes, peerAt: (address: string) => Peer) {
  const run = yield* FiberSet.makeRuntime()
  const server = yield* Effect.acquireRelease(
    Effect.sync(() => new Grpc.Server(settings)),
    (opened) => Effect.sync(() => opened.forceShutdown())
  )

  const callOf = (call: Pick<Grpc.ServerUnaryCall<object, object>, "metadata" | "getPeer">): Call => {
    const header = (name: string) => call.metadata.get(name)[0]?.toString()
    return {
      ...peerAt(call.getPeer()),
      token: header("token") ?? header("authorization"),
      requiresLeader: header("hasleader") === "true",
      isForwarded: header(forwardedHeader) !== undefined
    }
  }

  for (const name of Methods.names) {
    const route = routes[name]
    const { request, response } = Methods.any(name)
    const register = (type: "unary" | "bidi", handle: Grpc.UntypedHandleCall) =>
      server.register(
        Methods.pathOf(name),
        handle,
        (message: object) => toBuffer(response().encode(message)),
        (bytes) => request().decode(bytes),
        type
      )

    if ("unary" in route) {
      register("unary", (call: Grpc.ServerUnaryCall<object, object>, answer: Grpc.sendUnaryData<object>) => {
        const fiber = run(route.unary(call.request, callOf(call)))
        call.once("cancelled", () => fiber.interruptUnsafe())
        fiber.addObserver((exit) =>
          Exit.isSuccess(exit) ? answer(null, exit.value) : answer(toStatus(statusOf(exit.cause)))
        )
      })
      continue
    }
    register("bidi", (call: Grpc.ServerDuplexStream<object, object>) => {
      const requests = NodeStream.fromReadable<object, EtcdError.EtcdError>({
        evaluate: () => call,
        onError: (error) => EtcdError.make("Canceled", String(error)),
        closeOnDone: false
      })
      const fiber = run(
        Stream.runForEachArray(route.stream(requests, callOf(call)), (messages) => write(call, messages))
      )
      call.once("cancelled", () => fiber.interruptUnsafe())
      fiber.addObserver((exit) =>
        Exit.isSuccess(exit) ? call.end() : call.emit("error", toStatus(statusOf(exit.cause)))
      )
    })
  }

  return server.createConnectionInjector(Grpc.ServerCredentials.createInsecure())
})

const toStatus = ({ code, message }: EtcdError.EtcdError) => ({ code, details: message })
