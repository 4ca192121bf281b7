/** What `WebServer` does for routes that are not those of a contract. */
import { expect, it } from "@effect/vitest"
import { ByteSize, Context, Effect, Layer } from "effect"
import { HttpIncomingMessage, HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import * as WebServer from "../src/WebServer.ts"

const mebibyte = 1024 * 1024

const Length = HttpRouter.add("POST", "/length", (request) =>
  Effect.map(request.text, ({ length }) => HttpServerResponse.text(`${length}`))
)

it.live.each([
  { limit: "by default", maxBytes: mebibyte, setting: Layer.empty },
  {
    limit: "with a higher MaxBodySize",
    maxBytes: 2 * mebibyte,
    setting: Layer.succeed(HttpIncomingMessage.MaxBodySize, ByteSize.mebibytes(2))
  }
])("$limit, a route reads a body of $maxBytes bytes, but no larger one", ({ maxBytes, setting }) =>
  Effect.gen(function* () {
    const context = yield* HttpRouter.serve(Length, { disableLogger: true, disableListenLog: true }).pipe(
      Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
      Layer.provide(setting),
      Layer.build
    )
    const url = `${HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)}/length`
    const post = (bytes: number) =>
      Effect.promise(() =>
        fetch(url, { method: "POST", body: "x".repeat(bytes) }).then(
          (response) => (response.ok ? response.text() : "refused"),
          () => "refused"
        )
      )
    expect([yield* post(maxBytes), yield* post(maxBytes + 1)]).toEqual([`${maxBytes}`, "refused"])
  })
)
