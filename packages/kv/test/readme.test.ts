/** The README describes the whole HTTP API. */
import { readFileSync } from "node:fs"
import { assert, it } from "@effect/vitest"
import * as OpenApi from "effect/http-api/OpenApi"
import * as KvHttp from "../src/KvHttp.ts"

it("packages/kv/README.md names each route of the store", () => {
  const readme = readFileSync(new URL("../README.md", import.meta.url), "utf8")
  const routes = Object.entries(OpenApi.fromApi(KvHttp.api).paths)
    // The binary routes are only for `KvHttp.layerClient`.
    .filter(([path]) => !path.startsWith("/machine/"))
    .flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `${method.toUpperCase()} ${path.replace("{lease}", "ID")}`)
    )
  assert.isAbove(routes.length, 10)
  assert.deepStrictEqual(
    routes.filter((route) => !readme.includes(`\`${route}`)),
    []
  )
})
