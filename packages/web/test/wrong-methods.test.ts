/** Tests the answer to a request that has the path of a command or query, but the wrong HTTP method. */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { MachineHttp, MachineWeb, StaticFiles } from "@effect-raft/web"
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { HttpEffect, HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import { HttpApi, HttpApiBuilder } from "effect/http-api"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { allow: () => true, apply: (total) => ({ state: total + 1 }) } },
  queries: { Total: { success: Schema.Int, allow: () => true, read: (total) => total } }
}) {}

const contract = { commands: { Add: {} }, queries: { Total: { success: Schema.Int } } }
const options = { caller: () => Effect.succeed(Caller.web(null)) }
const Routes = MachineWeb.layer("counter", contract, Counter, options)

/** Returns a function that sends a request without a body to `routes`. */
const serve = Effect.fnUntraced(function* <E>(routes: Layer.Layer<never, E, Layer.Services<typeof Routes>>) {
  const app = yield* HttpRouter.toHttpEffect(
    Layer.provide(routes, [Counter.layerMemory, HttpServer.layerServices])
  )
  const handle = HttpEffect.toWebHandler(app)
  return (method: string, path: string) =>
    Effect.promise(async () => {
      const response = await handle(new Request(`http://test${path}`, { method }))
      return { status: response.status, allow: response.headers.get("allow"), body: await response.text() }
    })
})

it.effect("a wrong HTTP method gets 405, with the right one in Allow and in the message", () =>
  Effect.gen(function* () {
    const send = yield* serve(Routes)
    for (const method of ["POST", "PUT", "PATCH", "DELETE", "OPTIONS"])
      for (const path of ["/counter/Total", "/counter/total/?by=1", "/counter/Total/changes"]) {
        const { body, ...head } = yield* send(method, path)
        expect(head, `${method} ${path}`).toEqual({ status: 405, allow: "GET, HEAD" })
        expect(JSON.parse(body)).toMatchObject({ _tag: "ApiError", status: 405, outcome: "none" })
        expect(body).toContain("Call it with GET")
      }
    for (const method of ["GET", "HEAD", "PUT"])
      expect(yield* send(method, "/counter/Add"), method).toMatchObject({ status: 405, allow: "POST" })

    expect(yield* send("GET", "/counter/Total")).toMatchObject({ status: 200, body: "0" })
    expect(yield* send("POST", "/counter/Other")).toMatchObject({ status: 404 })
  })
)

it.effect("a GET of a command gets 405 although StaticFiles has a route for every GET", () =>
  Effect.gen(function* () {
    const send = yield* serve(Layer.merge(Routes, StaticFiles.layer({ root: "not-built" })))
    expect(yield* send("GET", "/counter/Add")).toMatchObject({ status: 405, allow: "POST" })
    expect(yield* send("GET", "/counter/Other")).toMatchObject({ status: 404 })
  })
)

it.effect("the application's own route at the path of a query keeps its answer, even a 404", () =>
  Effect.gen(function* () {
    const own = HttpRouter.add("POST", "/counter/total", HttpServerResponse.empty({ status: 404 }))
    const send = yield* serve(Layer.merge(Routes, own))
    expect(yield* send("POST", "/counter/total")).toMatchObject({ status: 404 })
  })
)

it.effect("a group with a prefix answers 405 only under that prefix", () =>
  Effect.gen(function* () {
    const Api = HttpApi.make("test").add(MachineHttp.group("counter", contract).prefix("/v1"))
    const handlers = MachineWeb.layerGroup(Api, "counter", contract, Counter, options)
    const send = yield* serve(Layer.provide(HttpApiBuilder.layer(Api), handlers))
    expect(yield* send("POST", "/v1/counter/Total")).toMatchObject({ status: 405 })
    expect(yield* send("POST", "/counter/Total")).toMatchObject({ status: 404 })
  })
)
