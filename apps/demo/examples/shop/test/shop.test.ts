/** These tests run in virtual time, without ports or files. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpServer from "effect/http/HttpServer"
import * as HttpApiTest from "effect/http-api/HttpApiTest"
import * as TestClock from "effect/testing/TestClock"
import { Api, Handlers } from "../src/Api.ts"
import { Jobs, Providers } from "../src/Jobs.ts"
import { Shop } from "../src/Shop.ts"

const ann = { seat: "A1", user: "ann" }
const bob = { seat: "A1", user: "bob" }

it.effect("a held seat is taken for others, until its hold ends after ten minutes", () =>
  Effect.gen(function* () {
    const { shop } = yield* HttpApiTest.groups(Api, ["shop"])
    yield* shop.Hold({ headers: {}, payload: ann })
    yield* shop.Hold({ headers: {}, payload: ann })
    assert.strictEqual((yield* Effect.flip(shop.Hold({ headers: {}, payload: bob })))._tag, "SeatTaken")
    assert.strictEqual((yield* Effect.flip(shop.Checkout({ headers: {}, payload: bob })))._tag, "NotHeld")
    yield* TestClock.adjust("10 minutes")
    yield* shop.Hold({ headers: {}, payload: bob })
  }).pipe(
    Effect.provide([Layer.provide(Handlers, Shop.layerMemory), HttpServer.layerServices]),
    // The cause of a 500 is in the log, which `it.effect` would hide.
    Effect.provideService(Console.Console, console)
  )
)

it.effect("the leader is killed during a payment: the next one completes it, with the same key", () =>
  Effect.gen(function* () {
    const keys: Array<string> = []
    const mailed: Array<number> = []
    const providers = Layer.succeed(Providers, {
      charge: (_, key) => Effect.sync(() => keys.push(key)).pipe(Effect.andThen(Effect.sleep("1 second"))),
      mail: (orderId) => Effect.sync(() => void mailed.push(orderId))
    })
    const cluster = yield* RaftTest.make(Shop, { app: Layer.provide(Jobs, providers) })
    const shop = cluster.client(Shop)
    const leader = yield* cluster.awaitLeader()
    yield* shop.Hold(ann)
    const orderId = yield* shop.Checkout(ann)

    yield* cluster.until("the payment has begun", () => keys.length === 1)
    yield* cluster.kill(leader)
    yield* cluster.until("the ticket is mailed", () => mailed.length === 1, { within: "30 seconds" })

    assert.deepEqual(keys, [keys[0], keys[0]])
    assert.deepEqual(yield* shop.Seats(ann), [{ seat: "A1", status: "sold", orderId, isMine: true }])
  })
)
