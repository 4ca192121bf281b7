/**
 * Tests the defaults for the routes that an application writes itself: the size and the encoding of bodies,
 * and caching. The server listens on a real port, and has no node.
 */
import { Caller } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import { ByteSize, Context, Effect, Layer, Schema, Stream } from "effect"
import {
  HttpIncomingMessage,
  HttpRouter,
  HttpServer,
  HttpServerRequest,
  HttpServerResponse
} from "effect/http"
import * as MachineWeb from "../src/MachineWeb.ts"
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

it.live("under layerCaller, a response gets no-store, unless its route sets Cache-Control", () =>
  Effect.gen(function* () {
    const logo = HttpServerResponse.text("", { headers: { "Cache-Control": "max-age=60" } })
    const userRoutes = Layer.mergeAll(
      HttpRouter.add("GET", "/text", HttpServerResponse.text("Ann's")),
      HttpRouter.add("GET", "/stream", HttpServerResponse.stream(Stream.make(new Uint8Array(1)))),
      HttpRouter.add("GET", "/defect", Effect.die("a bug")),
      HttpRouter.add("GET", "/logo", logo)
    )
    const routes = Layer.merge(
      Layer.provide(userRoutes, MachineWeb.layerCaller({ caller: () => Effect.succeed(Caller.web("ann")) })),
      HttpRouter.add("GET", "/public", HttpServerResponse.text(""))
    )
    const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
      Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
      Layer.build
    )
    const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
    const expected = {
      text: "no-store",
      stream: "no-store",
      defect: "no-store",
      logo: "max-age=60",
      public: null
    }
    for (const [path, header] of Object.entries(expected)) {
      const { headers } = yield* Effect.promise(() => fetch(`${url}/${path}`))
      expect(headers.get("cache-control"), path).toBe(header)
    }
  })
)
