/** The example of docs/guides/web/http-api.md that joins the user's own HttpApi, word for word. */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer, Schema, Stream } from "effect"
import { HttpEffect, HttpRouter, HttpServer } from "effect/http"
import { HttpApiMiddleware, HttpApiTest } from "effect/http-api"

const contract = {
  commands: { Hold: { payload: { seat: Schema.String } } },
  queries: { Seats: { success: Schema.Array(Schema.String) } }
}

class SeatShop extends StateMachine.Service<SeatShop>()("app/SeatShop", {
  state: Schema.Array(Schema.String),
  initial: [],
  commands: {
    Hold: {
      ...contract.commands.Hold,
      allow: (_seats, _payload, { id }) => id !== null,
      apply: (seats, { seat }) => ({ state: [...seats, seat] })
    }
  },
  queries: { Seats: { ...contract.queries.Seats, allow: () => true, read: (seats) => seats } }
}) {}

const findUser = (session: string | undefined) => Effect.succeed(session === "secret" ? "ann" : null)

const options: MachineWeb.Options = {
  origins: ["https://tickets.example"],
  caller: ({ cookies }) => Effect.map(findUser(cookies["session"]), Caller.web)
}
const Routes = MachineWeb.layer("shop", contract, SeatShop, options)

it.effect("the routes are added to a router, with the OpenAPI document", () =>
  Effect.gen(function* () {
    const app = yield* HttpRouter.toHttpEffect(Routes)
    const response = yield* Effect.promise(() =>
      HttpEffect.toWebHandler(app)(new Request("http://a/shop/openapi.json"))
    )
    assert.include(yield* Effect.promise(() => response.text()), "/shop/Seats/changes")
  }).pipe(Effect.provide([SeatShop.layerMemory, HttpServer.layerServices]))
)

// guide: group
import { MachineHttp, MachineWeb } from "@effect-raft/web"
import { HttpApi } from "effect/http-api"

const Api = HttpApi.make("tickets").add(MachineHttp.group("shop", contract).prefix("/api"))
const Handlers = MachineWeb.layerGroup(Api, "shop", contract, SeatShop, options)
// guide: end

const hold = { headers: {}, payload: { seat: "a1" } }

it.effect("through the typed client, an anonymous caller reads but does not write", () =>
  Effect.gen(function* () {
    const { shop } = yield* HttpApiTest.groups(Api, ["shop"])
    assert.include(yield* Effect.flip(shop.Hold(hold)), { _tag: "ApiError", status: 401 })
    assert.deepEqual(yield* Stream.runCollect(Stream.take(yield* shop["Seats.changes"](), 1)), [[]])
  }).pipe(Effect.provide([Layer.provide(Handlers, SeatShop.layerMemory), HttpServer.layerServices]))
)

class User extends Context.Service<User, string>()("app/User") {}
class Login extends HttpApiMiddleware.Service<Login, { provides: User }>()("app/Login") {}
const PrivateApi = Api.middleware(Login)

it.effect("the caller can come from a middleware", () =>
  Effect.gen(function* () {
    const { shop } = yield* HttpApiTest.groups(PrivateApi, ["shop"])
    yield* shop.Hold(hold)
    assert.deepEqual(yield* shop.Seats(), ["a1"])
  }).pipe(
    Effect.provide([
      MachineWeb.layerGroup(PrivateApi, "shop", contract, SeatShop, {
        caller: () => Effect.map(User, Caller.web)
      }).pipe(
        Layer.provideMerge(Layer.succeed(Login, (handler) => Effect.provideService(handler, User, "ann"))),
        Layer.provide(SeatShop.layerMemory)
      ),
      HttpServer.layerServices
    ])
  )
)
