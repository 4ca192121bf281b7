/**
 * Checks that the reference lists the whole HTTP API of the key-value store, so that a new route cannot go
 * undocumented.
 */
import { readFileSync } from "node:fs"
import { assert, it } from "@effect/vitest"
import * as OpenApi from "effect/http-api/OpenApi"
import * as KvHttp from "@effect-raft/kv/KvHttp"

it("docs/reference/store-http.md names each route of the store", () => {
  const page = readFileSync(new URL("../../docs/reference/store-http.md", import.meta.url), "utf8")
  // Each route is written as on the page: its method in capitals, a space, and its path.
  const routes = Object.entries(OpenApi.fromApi(KvHttp.api).paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`)
  )
  // Without routes, the check below would pass for any page.
  assert.isAbove(routes.length, 4)
  const undocumented = routes.filter((route) => !page.includes(`\`${route}`))
  assert.deepStrictEqual(undocumented, [])
})
