/**
 * Tests who calls the state machine from the routes that an application adds to a `WebServer`, and which
 * cookies those routes see. The server listens on a real port, and the state machine runs in memory.
 */
import { Caller, StateMachine } from "@effect-raft/core"
import { expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Schema, Stream } from "effect"
import { HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import * as Http from "../../../tests/support/Http.ts"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as WebServer from "../src/WebServer.ts"

const secret = "Ann's note"

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.String,
  initial: secret,
  commands: {},
  queries: {
    Read: { success: Schema.String, allow: (_state, _payload, { id }) => id === "ann", read: (note) => note }
  }
}) {}

type Routes = Layer.Layer<never, unknown, HttpRouter.HttpRouter | HttpServer.HttpServer | Notes>

/** Serves the routes. `get` returns the text of a success, and otherwise the status or "broken". */
const serve = Effect.fnUntraced(function* (makeRoutes: (read: Effect.Effect<string>) => unknown) {
  const logs = LogCapture.make()
  const notes = Context.get(yield* Layer.build(Notes.layerMemory), Notes)
  const routes = makeRoutes(notes.Read() as Effect.Effect<string>) as Routes
  const context = yield* HttpRouter.serve(routes, { disableLogger: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0, ready: notes.Read() })),
    Layer.provide([Layer.succeed(Notes, notes), logs.layer]),
    Layer.build
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
  const get = (path: string, headers?: Record<string, string>) =>
    Effect.match(Http.request("GET", url + path, undefined, headers), {
      onSuccess: ({ status, text }) => (status === 200 ? text : status),
      onFailure: () => "broken"
    })
  return { get, logs }
})

const respond = (text: Effect.Effect<string>) => Effect.map(text, HttpServerResponse.text)
const respondLater = (text: Stream.Stream<string>) => HttpServerResponse.stream(Stream.encodeText(text))

/** The places from which an application's code can call. Each sends the result of `read` to `GET /`. */
const places: Record<string, (read: Effect.Effect<string>) => unknown> = {
  "a route": (read) => HttpRouter.add("GET", "/", respond(read)),
  "a forked fiber": (read) =>
    HttpRouter.add("GET", "/", respond(Effect.flatMap(Effect.forkDetach(read), Fiber.join))),
  "a streamed body": (read) => HttpRouter.add("GET", "/", respondLater(Stream.fromEffect(read))),
  "a global middleware": (read) =>
    HttpRouter.middleware(
      (route) => Effect.flatMap(read, (note) => (note === "" ? route : respond(Effect.succeed(note)))),
      { global: true }
    )
}

it.live.each(Object.keys(places))("%s that has not said who calls is refused, and that is logged", (place) =>
  Effect.gen(function* () {
    const { get, logs } = yield* serve(places[place]!)
    expect(yield* get("/")).not.toBe(secret)
    expect(logs.linesAt("Error").join()).toMatch(/MachineWeb\.layerCaller.*Caller\.asServer/)
  })
)

it.live.each(Object.keys(places))("%s skips the rules with Caller.asServer", (place) =>
  Effect.gen(function* () {
    const { get } = yield* serve((read) => places[place]!(Caller.asServer(read)))
    expect(yield* get("/")).toBe(secret)
  })
)

it.live("Caller.asServer also takes the stream of a body", () =>
  Effect.gen(function* () {
    const { get } = yield* serve((read) =>
      HttpRouter.add("GET", "/", respondLater(Caller.asServer(Stream.fromEffect(read))))
    )
    expect(yield* get("/")).toBe(secret)
  })
)

it.live("the options `ready` and `caller` call as the server, and a route with layerCaller as the user", () =>
  Effect.gen(function* () {
    const { get } = yield* serve((read) => {
      const asUser = MachineWeb.layerCaller({
        caller: ({ headers }) => Effect.as(read, Caller.web(headers["user"] ?? null))
      })
      return Layer.provide(HttpRouter.add("GET", "/", respond(read)), asUser)
    })
    expect(yield* get("/readyz")).toBe('{"status":"ok"}')
    expect(yield* get("/", { user: "ann" })).toBe(secret)
    expect(yield* get("/", { user: "bob" })).toBe(403)
    expect(yield* get("/")).toBe(401)
  })
)

it.live(
  "Caller.asServer around the whole server does not lend its rights to the handlers of an HttpApi",
  () =>
    Effect.gen(function* () {
      const note = HttpApiEndpoint.get("note", "/", { success: Schema.String })
      const api = HttpApi.make("notes").add(HttpApiGroup.make("notes").add(note))
      const { get } = yield* Caller.asServer(
        serve((read) =>
          Layer.provide(
            HttpApiBuilder.layer(api),
            HttpApiBuilder.group(api, "notes", (handlers) => handlers.handle("note", () => read))
          )
        )
      )
      expect(yield* get("/")).toBe(500)
    })
)

it.live("the option `ready` calls as the server, also if the server was built under Caller.asServer", () =>
  Effect.gen(function* () {
    const { get } = yield* Caller.asServer(serve(() => Layer.empty))
    expect(yield* get("/readyz")).toBe('{"status":"ok"}')
  })
)

it.live("a cookie with the byte A0 in its name does not pass for a __Host- cookie", () =>
  Effect.gen(function* () {
    const { get } = yield* serve(() =>
      HttpRouter.add("GET", "/", ({ cookies }) => respond(Effect.succeed(cookies["__Host-id"] ?? "none")))
    )
    expect(yield* get("/", { cookie: "\xa0__Host-id=eve; __Host-id=ann" })).toBe("ann")
    expect(yield* get("/", { cookie: "theme=dark; \xa0\xa0__Host-id=eve" })).toBe("none")
    expect(yield* get("/", { cookie: "__Host-id=a\xa0b" })).toBe("a\xa0b")
  })
)
