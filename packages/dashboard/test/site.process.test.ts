/**
 * Tests how the static files of the dashboard's page are served (`Site.ts`): their headers, and what happens
 * if loading them fails or is slow. Most tests use a real HTTP server. Tiny fake files stand in for the built
 * page.
 */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as Routes from "../src/internal/Routes.ts"
import * as Site from "../src/internal/Site.ts"

/** The files by name, in base64: a page, its script, and a file beside them that must not be served. */
const contents = {
  "index.html": btoa("<!doctype html>"),
  "dashboard.js": btoa("0"),
  "notes.txt": btoa("private")
}

/**
 * Serves `contents`, and provides a client for that server. The first `failures` attempts to load them die.
 */
const layerSite = ({ failures }: { readonly failures: number }) =>
  Layer.suspend(() => {
    let attempts = 0
    const loadFiles = Effect.suspend(() => {
      attempts += 1
      return attempts <= failures ? Effect.die(new Error("too many open files")) : Effect.succeed(contents)
    })
    return HttpRouter.serve(
      HttpRouter.addAll(
        Effect.map(Site.make(loadFiles), ({ files, page }) => [
          HttpRouter.route("GET", "/", page),
          HttpRouter.route("GET", Routes.filesPath, files)
        ])
      ),
      { disableLogger: true, disableListenLog: true }
    )
  }).pipe(Layer.provideMerge(NodeHttpServer.layerTest))

const layerWorkingSite = layerSite({ failures: 0 })

describe("the dashboard's site", () => {
  it.live("serves an HTML page that may load nothing from other servers, and may not be embedded", () =>
    Effect.gen(function* () {
      const page = yield* HttpClient.get("/")
      assert.strictEqual(page.status, 200)
      assert.match(page.headers["content-type"] ?? "", /^text\/html/)
      assert.strictEqual(page.headers["x-content-type-options"], "nosniff")
      const directives = page.headers["content-security-policy"]?.split("; ") ?? []
      assert.includeMembers(directives, [
        // The page may use only its own server.
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "font-src 'self'",
        "img-src 'self' data:",
        "connect-src 'self'",
        "form-action 'none'",
        // No other page may show it in a frame.
        "frame-ancestors 'none'",
        // It may not turn a string into HTML or a script.
        "require-trusted-types-for 'script'",
        "trusted-types 'none'"
      ])
    }).pipe(Effect.provide(layerWorkingSite))
  )

  it.live("serves a script as JavaScript, with the same security policy as the page", () =>
    Effect.gen(function* () {
      const page = yield* HttpClient.get("/")
      const script = yield* HttpClient.get("/dashboard.js")
      assert.match(script.headers["content-type"] ?? "", /^text\/javascript/)
      assert.strictEqual(script.headers["content-security-policy"], page.headers["content-security-policy"])
    }).pipe(Effect.provide(layerWorkingSite))
  )

  it.live("answers 304 for a file whose ETag the browser already has, whatever the URL's query is", () =>
    Effect.gen(function* () {
      const script = yield* HttpClient.get("/dashboard.js")
      for (const etag of [script.headers["etag"], `W/${script.headers["etag"]}`]) {
        const again = yield* HttpClient.get("/dashboard.js?v", { headers: { "if-none-match": etag } })
        assert.strictEqual(again.status, 304)
      }
    }).pipe(Effect.provide(layerWorkingSite))
  )

  it.live("tries again at the next request if loading its files has failed", () =>
    Effect.gen(function* () {
      assert.strictEqual((yield* HttpClient.get("/")).status, 500)
      assert.strictEqual((yield* HttpClient.get("/")).status, 200)
    }).pipe(Effect.provide(layerSite({ failures: 1 })))
  )

  it.live("keeps loading when a request gives up, so that the next request does not start over", () =>
    Effect.gen(function* () {
      let attempts = 0
      const loadForever = Effect.suspend(() => {
        attempts += 1
        return Effect.never
      })
      const { page } = yield* Site.make(loadForever)
      const requestAndGiveUp = Effect.timeoutOption(page, "10 millis")
      yield* requestAndGiveUp
      yield* requestAndGiveUp
      assert.strictEqual(attempts, 1)
    }).pipe(
      Effect.provideService(
        HttpServerRequest.HttpServerRequest,
        HttpServerRequest.fromWeb(new Request("http://localhost/"))
      )
    )
  )

  it.live("answers 404 for a file of another type, a path outside its directory, and an unknown name", () =>
    Effect.gen(function* () {
      for (const path of [
        "/notes.txt",
        "/../package.json",
        "/%2e%2e%2fpackage.js",
        "/missing.js",
        "/other"
      ]) {
        assert.strictEqual((yield* HttpClient.get(path)).status, 404, path)
      }
    }).pipe(Effect.provide(layerWorkingSite))
  )
})
