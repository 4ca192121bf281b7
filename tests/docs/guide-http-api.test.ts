/**
 * Tests the two ways in which docs/guides/web/http-api.md serves a state machine: as routes of a router, and
 * as a group of the user's own `HttpApi`. The state machine runs in memory, and the requests use no socket.
 *
 * The guide shows the code between the `guide:` comments word for word, so change both together.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import { Context, Effect, Layer, Schema, Stream } from "effect"
import { HttpEffect, HttpRouter, HttpServer } from "effect/http"
import { HttpApiMiddleware, HttpApiTest } from "effect/http-api"

/** The methods that get HTTP routes. */
const contract = {
  commands: { Hold: { payload: { seat: Schema.String } } },
  queries: { Seats: { success: Schema.Array(Schema.String) } }
}

/** A list of held seats. Anyone may read it, but only a caller who is logged in may hold a seat. */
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

/** Stands in for the application's login. Without a valid session, the caller is anonymous (null). */
const findUser = (session: string | undefined) => Effect.succeed(session === "secret" ? "ann" : null)

const options: MachineWeb.Options = {
  origins: ["https://tickets.example"],
  caller: ({ cookies }) => Effect.map(findUser(cookies["session"]), Caller.web)
}
const Routes = MachineWeb.layer("shop", contract, SeatShop, options)

it.effect("`MachineWeb.layer` adds the contract's routes and their OpenAPI document to a router", () =>
  Effect.gen(function* () {
    const handle = HttpEffect.toWebHandler(yield* HttpRouter.toHttpEffect(Routes))
    const getText = (path: string) =>
      Effect.promise(async () => {
        const response = await handle(new Request(`http://a${path}`))
        return response.text()
      })
    assert.include(yield* getText("/shop/openapi.json"), "/shop/Seats/changes")
    assert.strictEqual(yield* getText("/shop/Seats"), "[]")
  }).pipe(Effect.provide([SeatShop.layerMemory, HttpServer.layerServices]))
)

// guide: group
import { MachineHttp, MachineWeb } from "@effect-raft/web"
import { HttpApi } from "effect/http-api"

const Api = HttpApi.make("tickets").add(MachineHttp.group("shop", contract).prefix("/api"))
const Handlers = MachineWeb.layerGroup(Api, "shop", contract, SeatShop, options)
// guide: end

const holdRequest = { headers: {}, payload: { seat: "a1" } }

it.effect("through the API's typed client, an anonymous caller can watch the seats but not hold one", () =>
  Effect.gen(function* () {
    // This client calls the handlers directly. It sends no session cookie.
    const { shop } = yield* HttpApiTest.groups(Api, ["shop"])
    assert.include(yield* Effect.flip(shop.Hold(holdRequest)), { _tag: "ApiError", status: 401 })

    const seatLists = yield* shop["Seats.changes"]()
    assert.deepEqual(yield* Stream.runCollect(Stream.take(seatLists, 1)), [[]])
  }).pipe(Effect.provide([Layer.provide(Handlers, SeatShop.layerMemory), HttpServer.layerServices]))
)

// An application whose own middleware finds out who the user is.
class User extends Context.Service<User, string>()("app/User") {}
class Login extends HttpApiMiddleware.Service<Login, { provides: User }>()("app/Login") {}
const PrivateApi = Api.middleware(Login)

const LoginAsAnn = Layer.succeed(Login, (handler) => Effect.provideService(handler, User, "ann"))

const PrivateHandlers = MachineWeb.layerGroup(PrivateApi, "shop", contract, SeatShop, {
  caller: () => Effect.map(User, Caller.web)
}).pipe(Layer.provideMerge(LoginAsAnn), Layer.provide(SeatShop.layerMemory))

it.effect("a user whom the API's own middleware has logged in can hold a seat", () =>
  Effect.gen(function* () {
    const { shop } = yield* HttpApiTest.groups(PrivateApi, ["shop"])
    yield* shop.Hold(holdRequest)
    assert.deepEqual(yield* shop.Seats(), ["a1"])
  }).pipe(Effect.provide([PrivateHandlers, HttpServer.layerServices]))
)
