/** The `timeout` of the admin client limits a whole operation. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import * as TestClock from "effect/testing/TestClock"
import * as Admin from "../../src/Admin.ts"
import { Server } from "../../src/NodeHttp.ts"
import * as Serving from "../support/Serving.ts"

it.effect("an operation at a silent node fails within the timeout, without effect", () =>
  Effect.gen(function* () {
    const admin = yield* Admin.make({ endpoints: ["http://silent:1"], timeout: 500 })
    const call = yield* Effect.forkChild(Effect.flip(admin.transferLeadership()), { startImmediately: true })
    yield* TestClock.adjust(500)
    assert.isDefined(call.pollUnsafe())
    assert.strictEqual((yield* Fiber.join(call)).kind, "Unavailable")
  }).pipe(
    Effect.provideService(
      HttpClient.HttpClient,
      HttpClient.make(() => Effect.never)
    )
  )
)

it.effect("an operation that the leader does not answer ends at the timeout, with an unknown outcome", () =>
  Effect.gen(function* () {
    const { port } = Context.get(yield* TestClock.withLive(Layer.build(Serving.layer())), Server)
    const url = `http://127.0.0.1:${port}`
    yield* TestClock.withLive(Effect.flatMap(Admin.make({ endpoints: [url] }), ({ status }) => status))
    const sent = yield* Deferred.make<void>()
    const admin = yield* Effect.updateService(
      Admin.make({ endpoints: [url], timeout: "2 seconds" }),
      HttpClient.HttpClient,
      HttpClient.transform((response, { method }) =>
        method === "GET" ? response : Effect.andThen(Deferred.succeed(sent, undefined), Effect.never)
      )
    )
    const call = yield* Effect.forkChild(Effect.flip(admin.transferLeadership()))
    yield* Deferred.await(sent)
    yield* TestClock.adjust("2 seconds")
    assert.isDefined(call.pollUnsafe())
    assert.strictEqual((yield* Fiber.join(call)).kind, "OutcomeUnknown")
  }).pipe(Effect.provide(FetchHttpClient.layer))
)
