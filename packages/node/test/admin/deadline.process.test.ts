/**
 * Tests that the `timeout` of the admin client limits a whole operation, which first looks for the leader,
 * and then sends it the request. The error's `kind` must tell the caller whether the operation may have had
 * an effect. The timeout runs on a `TestClock`.
 */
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

/** An HTTP client whose requests are never answered. */
const silentClient = HttpClient.make(() => Effect.never)

it.effect(
  "if no node answers the search for the leader, an operation fails at the timeout with Unavailable",
  () =>
    Effect.gen(function* () {
      const timeoutMillis = 500
      const admin = yield* Admin.make({ endpoints: ["http://silent:1"], timeout: timeoutMillis })
      const call = yield* Effect.forkChild(Effect.flip(admin.transferLeadership()), {
        startImmediately: true
      })
      yield* TestClock.adjust(timeoutMillis)
      assert.isDefined(call.pollUnsafe(), "the call has ended")
      assert.strictEqual((yield* Fiber.join(call)).kind, "Unavailable")
    }).pipe(Effect.provideService(HttpClient.HttpClient, silentClient))
)

it.effect(
  "if the leader does not answer its request, an operation fails at the timeout with OutcomeUnknown",
  () =>
    Effect.gen(function* () {
      // On the real clock, start a node with its HTTP server, and wait until the client finds it as the
      // leader.
      const { port } = Context.get(yield* TestClock.withLive(Layer.build(Serving.layer())), Server)
      const url = `http://127.0.0.1:${port}`
      yield* TestClock.withLive(Effect.flatMap(Admin.make({ endpoints: [url] }), ({ status }) => status))

      // This client's GET requests reach the node, so it finds the leader. Any other request hangs.
      const timeout = "2 seconds"
      const transferSent = yield* Deferred.make<void>()
      const admin = yield* Effect.updateService(
        Admin.make({ endpoints: [url], timeout }),
        HttpClient.HttpClient,
        HttpClient.transform((response, { method }) =>
          method === "GET"
            ? response
            : Effect.andThen(Deferred.succeed(transferSent, undefined), Effect.never)
        )
      )

      const call = yield* Effect.forkChild(Effect.flip(admin.transferLeadership()))
      yield* Deferred.await(transferSent)
      yield* TestClock.adjust(timeout)
      assert.isDefined(call.pollUnsafe(), "the call has ended")
      assert.strictEqual((yield* Fiber.join(call)).kind, "OutcomeUnknown")
    }).pipe(Effect.provide(FetchHttpClient.layer))
)
