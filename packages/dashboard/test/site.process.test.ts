/** The files of the page, as a browser gets them. */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as Routes from "../src/internal/Routes.ts"
import * as Site from "../src/internal/Site.ts"

/** A page, and a file beside it that does not belong to it. */
const contents = {
  "index.html": btoa("<!doctype html>"),
  "dashboard.js": btoa("0"),
  "notes.txt": btoa("private")
}

/** `failures` is how often the page cannot be built before it is. */
const servedAfter = (failures: number) =>
  Layer.suspend(() => {
    let left = failures
    const found = Effect.suspend(() =>
      (left -= 1) >= 0 ? Effect.die(new Error("too many open files")) : Effect.succeed(contents)
    )
    return HttpRouter.serve(
      HttpRouter.addAll(
        Effect.map(Site.make(found), ({ files, page }) => [
          HttpRouter.route("GET", "/", page),
          HttpRouter.route("GET", Routes.filesPath, files)
        ])
      ),
      { disableLogger: true, disableListenLog: true }
    )
  }).pipe(Layer.provideMerge(NodeHttpServer.layerTest))

const served = servedAfter(0)

describe("the page", () => {
  it.live("may load only files of its own server, and is shown in no frame", () =>
    Effect.gen(function* () {
      const page = yield* HttpClient.get("/")
      assert.strictEqual(page.status, 200)
      assert.match(page.headers["content-type"] ?? "", /^text\/html/)
      const policy = page.headers["content-security-policy"]?.split("; ")
      assert.includeMembers(policy ?? [], [
        ...["default-src 'none'", "script-src 'self'", "connect-src 'self'", "form-action 'none'"],
        ...["frame-ancestors 'none'", "require-trusted-types-for 'script'", "trusted-types 'none'"]
      ])
      assert.strictEqual(page.headers["x-content-type-options"], "nosniff")
      const script = yield* HttpClient.get("/dashboard.js")
      assert.match(script.headers["content-type"] ?? "", /^text\/javascript/)
      assert.deepStrictEqual(script.headers["content-security-policy"], policy?.join("; "))
      const again = yield* HttpClient.get("/dashboard.js?v", {
        headers: { "if-none-match": script.headers["etag"] }
      })
      assert.strictEqual(again.status, 304)
    }).pipe(Effect.provide(served))
  )

  it.live("is there when it could not be read at the first request", () =>
    Effect.gen(function* () {
      assert.strictEqual((yield* HttpClient.get("/")).status, 500)
      assert.strictEqual((yield* HttpClient.get("/")).status, 200)
    }).pipe(Effect.provide(servedAfter(1)))
  )

  it.live("is built once, although the first request gives up", () =>
    Effect.gen(function* () {
      let builds = 0
      const found = Effect.sync(() => builds++).pipe(Effect.andThen(Effect.never))
      const { page } = yield* Site.make(found)
      const request = Effect.timeoutOption(page, 10)
      yield* Effect.andThen(request, request)
      assert.strictEqual(builds, 1)
    }).pipe(
      Effect.provideService(
        HttpServerRequest.HttpServerRequest,
        HttpServerRequest.fromWeb(new Request("http://localhost/"))
      )
    )
  )

  it.live("has no files other than scripts, styles and fonts", () =>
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
    }).pipe(Effect.provide(served))
  )
})
