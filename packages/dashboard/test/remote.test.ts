/**
 * Requests to other nodes: their URLs, and answers that are passed on when the other node is silent in the
 * middle of one.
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
const silent = (contentType: string) =>
  HttpClient.make((request) => {
    const body = new ReadableStream({ start: (queue) => queue.enqueue(new TextEncoder().encode("{")) })
    const headers = { "content-type": contentType }
    return Effect.succeed(HttpClientResponse.fromWeb(request, new Response(body, { headers })))
  })

it.effect("an answer that its node has not finished ends with a failure", () =>
  Effect.gen(function* () {
    const isSilent = Latch.makeUnsafe()
    const request = HttpServerRequest.fromWeb(new Request("http://127.0.0.1/kv"))
    const { body } = yield* Remote.passOn(request, "http://n1", "/kv", HttpBody.empty, isSilent.await).pipe(
      Effect.provideService(HttpClient.HttpClient, silent("application/json"))
    )
    yield* isSilent.open
    const exit = body._tag === "Stream" ? yield* Effect.exit(Stream.runDrain(body.stream)) : undefined
    assert.strictEqual(exit?._tag, "Failure")
  })
)

it.effect("a change is not sent to a machine that is off, and fails with outcome none", () =>
  Effect.gen(function* () {
    const methods: Array<string> = []
    const off = HttpClient.make(({ method }) => {
      methods.push(method)
      return Effect.never
    })
    const request = HttpServerRequest.fromWeb(new Request("http://127.0.0.1/membership", { method: "POST" }))
    const passing = yield* Remote.passOn(
      request,
      "http://n1",
      "/membership",
      HttpBody.empty,
      Effect.sleep("30 seconds")
    ).pipe(Effect.provideService(HttpClient.HttpClient, off), Effect.forkChild({ startImmediately: true }))
    yield* TestClock.adjust("30 seconds")
    const answer = HttpServerResponse.toWeb(yield* Fiber.join(passing))
    assert.deepInclude(yield* Effect.promise(() => answer.json()), { outcome: "none" })
    assert.notInclude(methods, "POST")
  })
)

it.effect("reports are read from a node whose URL ends with a slash", () =>
  Effect.gen(function* () {
    const asked: Array<string> = []
    const client = HttpClient.make((request, url) => {
      asked.push(url.href)
      return Effect.succeed(HttpClientResponse.fromWeb(request, new Response("")))
    })
    for (const url of ["http://n2:7101", "http://n2:7101/", "http://proxy/n2/"]) {
      yield* Stream.runDrain(Remote.reports(url)).pipe(Effect.provideService(HttpClient.HttpClient, client))
    }
    assert.deepStrictEqual(asked, [
      "http://n2:7101/reports",
      "http://n2:7101/reports",
      "http://proxy/n2/reports"
    ])
  })
)
