import { expect, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import { HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import { mkdirSync, rmSync, writeFileSync } from "node:fs"
import { temporaryDirectory } from "../../../tests/support/Command.ts"
import * as StaticFiles from "../src/StaticFiles.ts"
import * as WebServer from "../src/WebServer.ts"

const text = "text ".repeat(1000)
const page = "<title>The page</title>"
const navigation = { accept: "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8" }

const start = Effect.gen(function* () {
  const root = `${yield* temporaryDirectory}/public`
  for (const folder of ["assets", "help"]) mkdirSync(`${root}/${folder}`, { recursive: true })
  for (const name of ["help/index.html", "é b.txt", "assets/a-1.js", "assets/a-1.js.map"])
    writeFileSync(`${root}/${name}`, text)
  writeFileSync(`${root}/index.html`, page)
  const routes = Layer.merge(
    StaticFiles.layer({ root, immutable: "assets" }),
    HttpRouter.add("GET", "/api/hello", HttpServerResponse.text("Hello"))
  )
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0 })),
    Layer.build
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
  const get = (path: string, headers = {}, method = "GET") =>
    Effect.promise(async (): Promise<Record<string, unknown>> => {
      const response = await fetch(url + path, { headers, method })
      return { ...Object.fromEntries(response.headers), status: response.status, text: await response.text() }
    })
  return { root, get }
})

it.live("a hashed file is immutable, compressed for those who accept it, and needs no disk", () =>
  Effect.gen(function* () {
    const { get, root } = yield* start
    rmSync(root, { recursive: true })
    expect(yield* get("/assets/a-1.js")).toMatchObject({
      "cache-control": "public, max-age=31536000, immutable",
      "content-encoding": "gzip",
      "content-type": "text/javascript; charset=utf-8",
      vary: "accept-encoding",
      text
    })
    for (const accepted of ["identity", "br, gzip;q=0"])
      expect(yield* get("/assets/a-1.js", { "accept-encoding": accepted })).toHaveProperty(
        "content-length",
        "5000"
      )
  })
)

it.live("other files are revalidated", () =>
  Effect.gen(function* () {
    const { get } = yield* start
    const contents = { "/": page, "/?a=b": page, "/index.html": page, "/help/": text, "/é b.txt": text }
    for (const [path, content] of Object.entries(contents)) {
      const response = yield* get(path)
      expect(response, path).toMatchObject({ "cache-control": "no-cache", text: content })
      expect(yield* get(path, { "if-none-match": response["etag"] })).toMatchObject({ status: 304 })
      expect(yield* get(path, {}, "HEAD")).toMatchObject({ status: 200, text: "" })
    }
  })
)

it.live("source maps and paths that no file can have are not found", () =>
  Effect.gen(function* () {
    const { get } = yield* start
    for (const path of ["index.html/a", "a".repeat(300), "%00", "%ff", "..%2fpublic", "assets/a-1.js.map"])
      expect(yield* get(`/${path}`), path).toMatchObject({ status: 404 })
  })
)

it.live("a navigation to an unknown path gets the page, and other requests for that path get 404", () =>
  Effect.gen(function* () {
    const { get } = yield* start
    for (const path of ["/channels/2", "/channels/2/?a=b", "/users/ann.lee", "/assets/a-2.js", "/api/helo"]) {
      const response = yield* get(path, navigation)
      expect(response, path).toMatchObject({ status: 200, "cache-control": "no-cache", text: page })
      // A cache that has stored the page for this path must not be told that it also fits a script.
      for (const accept of ["*/*", "application/json", "text/css,*/*;q=0.1", "image/webp,*/*;q=0.8"])
        expect(yield* get(path, { accept, "if-none-match": response["etag"] }), path).toMatchObject({
          status: 404
        })
    }
    expect(yield* get("/channels/2", navigation, "POST")).toMatchObject({ status: 404 })
  })
)

it.live("a navigation to a file, a folder or another route does not get the page", () =>
  Effect.gen(function* () {
    const { get } = yield* start
    for (const path of ["/é b.txt", "/help"]) expect(yield* get(path, navigation)).toMatchObject({ text })
    expect(yield* get("/api/hello", navigation)).toMatchObject({ text: "Hello" })
  })
)
