/**
 * Tests `StaticFiles`, which serves the build directory of a web page, with real files and a real HTTP
 * server.
 *
 * A _navigation_ is a request with which a browser opens a URL, as opposed to loading a script or an image.
 * If its path has no file, it gets the main `index.html`, so that the page's own router can handle the path.
 */
import { expect, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import { HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import { mkdirSync, rmSync, writeFileSync } from "node:fs"
import { temporaryDirectory } from "../../../tests/support/Command.ts"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as StaticFiles from "../src/StaticFiles.ts"
import * as WebServer from "../src/WebServer.ts"

/** The content of the main `index.html`. */
const mainPage = "<title>The page</title>"
/** The content of every other file. It is repetitive enough to be worth compressing. */
const fileText = "text ".repeat(1000)
/** The headers of a navigation. */
const navigation = { accept: "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8" }

const dotFiles = [".env", ".git/config", "assets/.secret", ".well-known/.secret"]

/** Writes a build directory and serves it, together with the route `/api/hello`. */
const start = Effect.gen(function* () {
  const root = `${yield* temporaryDirectory}/public`
  for (const folder of ["assets", "help", ".git", ".well-known"])
    mkdirSync(`${root}/${folder}`, { recursive: true })
  // The name "é b.txt" has to be percent-encoded in a URL.
  for (const name of ["help/index.html", "é b.txt", "assets/a-1.js", "assets/a-1.js.map"])
    writeFileSync(`${root}/${name}`, fileText)
  for (const name of [...dotFiles, ".well-known/security.txt"]) writeFileSync(`${root}/${name}`, fileText)
  writeFileSync(`${root}/index.html`, mainPage)
  const logs = LogCapture.make()
  const routes = Layer.merge(
    StaticFiles.layer({ root, immutable: "assets" }),
    HttpRouter.add("GET", "/api/hello", HttpServerResponse.text("Hello"))
  )
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
    Layer.provide(logs.layer),
    Layer.build
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
  /** Returns the response as one object: its headers, its `status`, and its decompressed body as `text`. */
  const request = (path: string, headers = {}, method = "GET") =>
    Effect.promise(async (): Promise<Record<string, unknown>> => {
      const response = await fetch(url + path, { headers, method })
      return { ...Object.fromEntries(response.headers), status: response.status, text: await response.text() }
    })
  return { logs, root, request }
})

it.live(
  "a file in the immutable folder is served from memory, compressed, and may be cached for a year",
  () =>
    Effect.gen(function* () {
      const { request, root } = yield* start
      rmSync(root, { recursive: true })
      // By default, `fetch` accepts gzip.
      expect(yield* request("/assets/a-1.js")).toMatchObject({
        "cache-control": "public, max-age=31536000, immutable",
        "content-encoding": "gzip",
        "content-type": "text/javascript; charset=utf-8",
        vary: "accept-encoding",
        text: fileText
      })
    })
)

it.live("a client that does not accept gzip gets the uncompressed file, also from memory", () =>
  Effect.gen(function* () {
    const { request, root } = yield* start
    rmSync(root, { recursive: true })
    for (const encodings of ["identity", "br, gzip;q=0"]) {
      const response = yield* request("/assets/a-1.js", { "accept-encoding": encodings })
      expect(response).toHaveProperty("content-length", `${fileText.length}`)
    }
  })
)

it.live("a file outside the immutable folder must be revalidated, and supports If-None-Match and HEAD", () =>
  Effect.gen(function* () {
    const { request } = yield* start
    const contentByPath = {
      "/": mainPage,
      "/?a=b": mainPage,
      "/index.html": mainPage,
      "/help/": fileText,
      "/é b.txt": fileText
    }
    for (const [path, content] of Object.entries(contentByPath)) {
      const response = yield* request(path)
      expect(response, path).toMatchObject({ "cache-control": "no-cache", text: content })
      expect(yield* request(path, { "if-none-match": response["etag"] })).toMatchObject({ status: 304 })
      expect(yield* request(path, {}, "HEAD")).toMatchObject({ status: 200, text: "" })
    }
  })
)

it.live("source maps, and paths that no file can have, get 404", () =>
  Effect.gen(function* () {
    const { request } = yield* start
    const paths = [
      "index.html/a", // below a file
      "a".repeat(300), // too long for a file name
      "%00", // a null byte
      "%ff", // invalid UTF-8
      "..%2fpublic", // through the parent directory
      "assets/a-1.js.map" // a source map that exists
    ]
    for (const path of paths) expect(yield* request(`/${path}`), path).toMatchObject({ status: 404 })
  })
)

it.live(
  "dot files other than .well-known are not served, however they are spelt, and the log names them",
  () =>
    Effect.gen(function* () {
      const { logs, request } = yield* start
      const encoded = ["%2eenv", "%2Egit%2Fconfig", "%252eenv", "assets%5c.secret", ".well-known%2f..%2f.env"]
      for (const path of [...dotFiles, ...encoded]) {
        expect(yield* request(`/${path}`), path).toMatchObject({ status: 404 })
        expect(yield* request(`/${path}`, navigation), path).toMatchObject({ text: mainPage })
      }
      for (const path of ["/.well-known/security.txt", "/%2ewell-known/security.txt"])
        expect(yield* request(path), path).toMatchObject({ text: fileText })
      expect(logs.linesAt("Warn")).toEqual([
        expect.stringContaining(": .env, .git, .well-known/.secret, assets/.secret. ")
      ])
    })
)

it.live("a navigation to an unknown path gets the main page, and other requests for that path get 404", () =>
  Effect.gen(function* () {
    const { request } = yield* start
    for (const path of ["/channels/2", "/channels/2/?a=b", "/users/ann.lee", "/assets/a-2.js", "/api/helo"]) {
      const response = yield* request(path, navigation)
      expect(response, path).toMatchObject({ status: 200, "cache-control": "no-cache", text: mainPage })
      // These requests carry the page's ETag. A 304 would tell a cache that the page is also a valid script
      // or image.
      for (const accept of ["*/*", "application/json", "text/css,*/*;q=0.1", "image/webp,*/*;q=0.8"]) {
        const otherResponse = yield* request(path, { accept, "if-none-match": response["etag"] })
        expect(otherResponse, path).toMatchObject({ status: 404 })
      }
    }
    expect(yield* request("/channels/2", navigation, "POST")).toMatchObject({ status: 404 })
  })
)

it.live("a navigation to a file, a folder or another route gets that, and not the main page", () =>
  Effect.gen(function* () {
    const { request } = yield* start
    for (const path of ["/é b.txt", "/help"])
      expect(yield* request(path, navigation)).toMatchObject({ text: fileText })
    expect(yield* request("/api/hello", navigation)).toMatchObject({ text: "Hello" })
  })
)
