/**
 * Tests the requests that a dashboard's server sends to nodes (`Remote.ts`). A fake `HttpClient` plays the
 * node.
 *
 * `Remote.passOn` forwards a request of the page. Its last argument is an effect that completes when the
 * server gives up waiting for the node. `Remote.reports` streams what a node reports about its own state.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as TestClock from "effect/testing/TestClock"
import * as Remote from "../src/internal/Remote.ts"

/** A node that sends the beginning of an answer, and nothing after it. */
const stallingNode = HttpClient.make((request) => {
  const body = new ReadableStream({ start: (queue) => queue.enqueue(new TextEncoder().encode("{")) })
  const headers = { "content-type": "application/json" }
  return Effect.succeed(HttpClientResponse.fromWeb(request, new Response(body, { headers })))
})

it.effect(
  "if the server gives up in the middle of a forwarded answer, its body fails instead of just ending",
  () =>
    Effect.gen(function* () {
      const giveUp = Latch.makeUnsafe()
      const request = HttpServerRequest.fromWeb(new Request("http://127.0.0.1/kv"))
      const { body } = yield* Remote.passOn(request, "http://n1", "/kv", HttpBody.empty, giveUp.await).pipe(
        Effect.provideService(HttpClient.HttpClient, stallingNode)
      )
      yield* giveUp.open
      const exit = body._tag === "Stream" ? yield* Effect.exit(Stream.runDrain(body.stream)) : undefined
      assert.strictEqual(exit?._tag, "Failure")
    })
)

it.effect("a write is not forwarded to a host that is off, and its error says that it had no effect", () =>
  Effect.gen(function* () {
    // `passOn` first checks with a harmless request that the node answers. This host never does.
    const methods: Array<string> = []
    const hostThatIsOff = HttpClient.make(({ method }) => {
      methods.push(method)
      return Effect.never
    })
    const request = HttpServerRequest.fromWeb(new Request("http://127.0.0.1/membership", { method: "POST" }))
    const forwarding = yield* Remote.passOn(
      request,
      "http://n1",
      "/membership",
      HttpBody.empty,
      Effect.sleep("30 seconds")
    ).pipe(
      Effect.provideService(HttpClient.HttpClient, hostThatIsOff),
      Effect.forkChild({ startImmediately: true })
    )
    yield* TestClock.adjust("30 seconds")

    const answer = HttpServerResponse.toWeb(yield* Fiber.join(forwarding))
    assert.deepInclude(yield* Effect.promise(() => answer.json()), { outcome: "none" })
    assert.notInclude(methods, "POST")
  })
)

it.effect("`/reports` is appended to a node's URL with one slash, even if that URL ends with one", () =>
  Effect.gen(function* () {
    const requestedUrls: Array<string> = []
    const client = HttpClient.make((request, url) => {
      requestedUrls.push(url.href)
      return Effect.succeed(HttpClientResponse.fromWeb(request, new Response("")))
    })
    for (const url of ["http://n2:7101", "http://n2:7101/", "http://proxy/n2/"]) {
      yield* Stream.runDrain(Remote.reports(url)).pipe(Effect.provideService(HttpClient.HttpClient, client))
    }
    assert.deepStrictEqual(requestedUrls, [
      "http://n2:7101/reports",
      "http://n2:7101/reports",
      "http://proxy/n2/reports"
    ])
  })
)
