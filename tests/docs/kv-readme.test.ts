/** The README describes the whole HTTP API. */
import { readFileSync } from "node:fs"
import { assert, it } from "@effect/vitest"
import * as OpenApi from "effect/http-api/OpenApi"
import * as KvHttp from "@effect-raft/kv/KvHttp"

it("packages/kv/README.md names each route of the store", () => {
  const readme = readFileSync(new URL("../../packages/kv/README.md", import.meta.url), "utf8")
  const routes = Object.entries(OpenApi.fromApi(KvHttp.api).paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`)
  )
  assert.isAbove(routes.length, 4)
  assert.deepStrictEqual(
    routes.filter((route) => !readme.includes(`\`${route}`)),
    []
  )
})
