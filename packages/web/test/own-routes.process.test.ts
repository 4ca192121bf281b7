/**
 * Tests that `WebServer` checks the size and the encoding of bodies for the routes that an application writes
 * itself, and not only for those that `MachineWeb` derives from a contract. The server listens on a real
 * port, and has no node.
 */
import { expect, it } from "@effect/vitest"
import { ByteSize, Context, Effect, Layer, Schema } from "effect"
import {
  HttpIncomingMessage,
  HttpRouter,
  HttpServer,
  HttpServerRequest,
  HttpServerResponse
} from "effect/http"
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

it.live("a body in ISO-8859-1 gets 400 from a route that reads JSON, but not from one that reads bytes", () =>
  Effect.gen(function* () {
    const echoJson = Effect.map(HttpServerRequest.schemaBodyJson(Schema.String), (text) =>
      HttpServerResponse.text(text)
    )
    // The router copies the request for a route with a prefix.
    const Routes = HttpRouter.use((router) =>
      Effect.all([
        router.add("POST", "/json", echoJson),
        router.prefixed("/prefixed").add("POST", "/json", echoJson),
        router.add("POST", "/bytes", (request) =>
          Effect.map(request.arrayBuffer, (bytes) =>
            HttpServerResponse.text(Buffer.from(bytes).toString("latin1"))
          )
        )
      ])
    )
    const context = yield* HttpRouter.serve(Routes, { disableLogger: true, disableListenLog: true }).pipe(
      Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
      Layer.build
    )
    const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
    const post = (path: string, encoding: BufferEncoding) =>
      Effect.promise(async () => {
        const response = await fetch(url + path, { method: "POST", body: Buffer.from('"José"', encoding) })
        return [response.status, await response.text()]
      })

    for (const path of ["/json", "/prefixed/json"]) {
      expect(yield* post(path, "latin1")).toEqual([400, expect.stringContaining("not UTF-8")])
      expect(yield* post(path, "utf8")).toEqual([200, "José"])
    }
    expect(yield* post("/bytes", "latin1")).toEqual([200, '"José"'])
  })
)
