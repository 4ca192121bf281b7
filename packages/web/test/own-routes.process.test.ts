/**
 * Tests that `WebServer` limits the size of bodies for the routes that an application writes itself, and not
 * only for those that `MachineWeb` derives from a contract. The server listens on a real port, and has no
 * node.
 */
import { expect, it } from "@effect/vitest"
import { ByteSize, Context, Effect, Layer } from "effect"
import { HttpIncomingMessage, HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import * as WebServer from "../src/WebServer.ts"

const mebibyte = 1024 * 1024

/** Reads the whole body, and answers with its length. */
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
    /** Returns the response's text, or "refused" for an error status or a broken connection. */
    const post = (bytes: number) =>
      Effect.promise(() =>
        fetch(url, { method: "POST", body: "x".repeat(bytes) }).then(
          (response) => (response.ok ? response.text() : "refused"),
          () => "refused"
        )
      )
    expect(yield* post(maxBytes)).toBe(`${maxBytes}`)
    expect(yield* post(maxBytes + 1)).toBe("refused")
  })
)
