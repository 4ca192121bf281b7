/** The examples of docs/guides/http-api.md, which stand in this file word for word. */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import { Effect, Schema, Stream } from "effect"
import { HttpEffect, HttpRouter, HttpServer } from "effect/http"
import { HttpApiMiddleware, HttpApiTest } from "effect/http-api"
import { AccessDenied } from "../../src/RaftError.ts"

class SeatTaken extends Schema.TaggedError<SeatTaken>()("SeatTaken", {}) {}

class Shop extends StateMachine.Service<Shop>()("app/Shop", {
  state: Schema.Array(Schema.String),
  initial: [],
  allow: {
    operate: (_, { id }) => id !== null || new AccessDenied({ kind: "Unauthenticated", detail: "log in" })
  },
  commands: {
    Hold: {
      payload: { seat: Schema.String },
      error: SeatTaken,
      apply: (seats, { seat }) =>
        seats.includes(seat) ? { error: new SeatTaken() } : { state: [...seats, seat] }
    }
  },
  queries: { Seats: { success: Schema.Array(Schema.String), read: (seats) => seats } }
}) {}

// guide: routes
import * as MachineApi from "@effect-raft/core/MachineApi"
import { Layer } from "effect"
import { HttpApi, HttpApiBuilder } from "effect/http-api"

const ShopGroup = MachineApi.group("shop", Shop, ["Hold", "Seats", "Seats.changes"])
const Api = HttpApi.make("tickets").add(ShopGroup)

const Handlers = MachineApi.layer(Api, "shop", Shop)
const Routes = Layer.provide(HttpApiBuilder.layer(Api, { openapiPath: "/openapi.json" }), Handlers)
// guide: end

it.effect("the routes are added to a router, with the OpenAPI document", () =>
  Effect.gen(function* () {
    const app = yield* HttpRouter.toHttpEffect(Routes)
    const response = yield* Effect.promise(() =>
      HttpEffect.toWebHandler(app)(new Request("http://a/openapi.json"))
    )
    assert.include(yield* Effect.promise(() => response.text()), "/shop/Seats/changes")
  }).pipe(Effect.provide([Shop.layerMemory, HttpServer.layerServices]))
)

// guide: client
it.effect("a seat is held once", () =>
  Effect.gen(function* () {
    const { shop } = yield* HttpApiTest.groups(Api, ["shop"])
    yield* shop.Hold({ payload: { seat: "a1" } })
    const error = yield* Effect.flip(shop.Hold({ payload: { seat: "a1" } }))
    assert.strictEqual(error._tag, "SeatTaken")
    const answers = yield* shop["Seats.changes"]()
    assert.deepEqual(yield* Stream.runCollect(Stream.take(answers, 1)), [["a1"]])
  }).pipe(Effect.provide([Layer.provide(Handlers, Shop.layerMemory), HttpServer.layerServices]))
)
// guide: end

let user: string | null = null
const currentUser = Effect.sync(() => user)

// guide: middleware
class Login extends HttpApiMiddleware.Service<Login>()("app/Login") {}

const LoginLive = Layer.succeed(Login, (handler) =>
  Effect.flatMap(currentUser, (id) => Effect.provideService(handler, Caller.Current, { kind: "client", id }))
)

const PrivateApi = HttpApi.make("tickets").add(ShopGroup.middleware(Login).prefix("/api"))
// guide: end

it.effect("the caller that a middleware provides is checked, for a command, a query and a live query", () =>
  Effect.gen(function* () {
    const { shop } = yield* HttpApiTest.groups(PrivateApi, ["shop"])
    const hold = shop.Hold({ payload: { seat: "a1" } })
    const calls: Array<Effect.Effect<unknown, unknown>> = [hold, shop.Seats(), shop["Seats.changes"]()]
    for (const call of calls) assert.include(yield* Effect.flip(call), { _tag: "ApiError", status: 401 })
    user = "ann"
    yield* hold
    assert.deepEqual(yield* shop.Seats(), ["a1"])
  }).pipe(
    Effect.provide([
      MachineApi.layer(PrivateApi, "shop", Shop).pipe(
        Layer.provideMerge(LoginLive),
        Layer.provide(Shop.layerMemory)
      ),
      HttpServer.layerServices
    ])
  )
)
