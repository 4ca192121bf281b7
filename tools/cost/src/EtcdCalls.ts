/** A minimal client of etcd's API. With `EtcdClient`, most of the counted calls would be those of grpc-js. */
import * as Methods from "@effect-raft/etcd/internal/protocol/Methods"
import { frame } from "@effect-raft/etcd/internal/server/GrpcMessages"
import * as Effect from "effect/Effect"
import * as Http2 from "node:http2"
import { CostError } from "./CostError.ts"

/** Succeeds if the status is OK. The response is not decoded. */
export type Client = <Name extends Methods.NameOf<"Unary">>(
  name: Name,
  request: Methods.RequestInit<Name> & object
) => Effect.Effect<void, CostError>

export const connect = Effect.fnUntraced(function* (address: string) {
  const session = yield* Effect.acquireRelease(
    // An error of the session also fails its streams, which report it.
    Effect.sync(() => Http2.connect(`http://${address}`).on("error", () => undefined)),
    (opened) => Effect.sync(() => opened.destroy())
  )
  const client: Client = (name, request) =>
    Effect.callback((resume) => {
      const fail = (message: string) => resume(Effect.fail(new CostError({ message: `${name}: ${message}` })))
      const readStatus = ({ "grpc-message": message, "grpc-status": code }: Http2.IncomingHttpHeaders) => {
        if (code === "0") resume(Effect.void)
        else if (code !== undefined) fail(decodeURIComponent(String(message)))
      }
      session
        .request({
          ":method": "POST",
          ":path": Methods.pathOf(name),
          "content-type": "application/grpc",
          // Most clients set a deadline.
          "grpc-timeout": "60S"
        })
        .on("response", readStatus)
        .on("trailers", readStatus)
        .on("error", (error) => fail(error.message))
        .resume()
        .end(frame([Methods.any(name).request().encode(request)]))
    })
  return client
})
