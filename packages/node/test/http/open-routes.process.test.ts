/**
 * Tests the calls of routes that identify no caller: the open routes of a node's admin API, and all routes of
 * a server without a node. The servers listen on real ports, and the state machine runs in memory.
 */
import { Caller, StateMachine } from "@effect-raft/core"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import { expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Schema, Stream } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
import * as Http from "../../../../tests/support/Http.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"

const secret = "Ann's note"

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.String,
  initial: secret,
  commands: {},
  queries: { Read: { success: Schema.String, allow: () => false, read: (note) => note } }
}) {}

const servers = { "an open route": NodeHttp.layer, "a route without a node": NodeHttp.layerServer }

/** Starts a server. `get` returns the text of a success, and otherwise the status or "broken". */
const start = Effect.fnUntraced(function* (layer: (typeof servers)[keyof typeof servers]) {
  const logs = LogCapture.make()
  const node = yield* Layer.build(Notes.layerMemory)
  const context = yield* Layer.build(
    Layer.provide(layer({ listen: "127.0.0.1:0" }), [Layer.succeedContext(node), logs.layer])
  )
  const server = Context.get(context, NodeHttp.Server)
  const get = (path: string, headers?: Record<string, string>) =>
    Effect.match(Http.request("GET", server.url + path, undefined, headers), {
      onSuccess: ({ status, text }) => (status === 200 ? text : status),
      onFailure: () => "broken"
    })
  return { get, logs, read: Effect.orDie(Context.get(node, Notes).Read()), server }
})

/** The places from which a route can call. Each responds with the result of `read`. */
const places = {
  handler: (read: Effect.Effect<string>) => Effect.map(read, HttpServerResponse.text),
  fork: (read: Effect.Effect<string>) =>
    Effect.map(Effect.flatMap(Effect.forkDetach(read), Fiber.join), HttpServerResponse.text),
  body: (read: Effect.Effect<string>) =>
    Effect.succeed(HttpServerResponse.stream(Stream.encodeText(Stream.fromEffect(read))))
}

it.live.each(Object.entries(servers))(
  "%s may call a state machine with rules only as the server",
  ([, layer]) =>
    Effect.gen(function* () {
      const { get, logs, read, server } = yield* start(layer)
      for (const [place, respond] of Object.entries(places)) {
        const open = { access: "open" } as const
        yield* server.addRoute(HttpRouter.route("GET", `/${place}`, respond(read)), open)
        yield* server.addRoute(HttpRouter.route("GET", `/own/${place}`, respond(Caller.asServer(read))), open)
        expect(yield* get(`/${place}`), place).not.toBe(secret)
        expect(yield* get(`/own/${place}`), place).toBe(secret)
      }
      expect(logs.linesAt("Error").join()).toMatch(/MachineWeb\.layerCaller.*Caller\.asServer/)
    })
)

it.live("an effect of onScrape calls as the server, although /metrics is an open route", () =>
  Effect.gen(function* () {
    const { get, read, server } = yield* start(NodeHttp.layer)
    const samples: Array<string> = []
    yield* server.onScrape(Effect.map(read, (note) => void samples.push(note)))
    yield* get("/metrics")
    expect(samples).toEqual([secret])
  })
)

it.live("an authenticator calls as the server", () =>
  Effect.gen(function* () {
    const { get, read, server } = yield* start(NodeHttp.layer)
    yield* server.authenticateWith(({ owner }) => Effect.as(read, owner))
    yield* server.addRoute(HttpRouter.route("GET", "/hello", HttpServerResponse.text("hello")))
    expect(yield* get("/hello", { authorization: "Bearer token" })).toBe("hello")
  })
)
