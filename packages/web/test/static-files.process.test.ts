import { expect, it } from "@effect/vitest"
import { Context, Effect, Layer } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { mkdirSync, rmSync, writeFileSync } from "node:fs"
import { temporaryDirectory } from "../../../tests/support/Command.ts"
import * as StaticFiles from "../src/StaticFiles.ts"
import * as WebServer from "../src/WebServer.ts"

const text = "text ".repeat(1000)

const start = Effect.gen(function* () {
  const root = `${yield* temporaryDirectory}/public`
  for (const folder of ["assets", "help"]) mkdirSync(`${root}/${folder}`, { recursive: true })
  for (const name of ["index.html", "help/index.html", "é b.txt", "assets/a-1.js", "assets/a-1.js.map"])
    writeFileSync(`${root}/${name}`, text)
  const routes = StaticFiles.layer({ root, immutable: "assets" })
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
    for (const path of ["/", "/?a=b", "/index.html", "/help/", "/é b.txt"]) {
      const response = yield* get(path)
      expect(response, path).toMatchObject({ "cache-control": "no-cache", text })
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
