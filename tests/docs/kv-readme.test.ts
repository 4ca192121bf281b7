/**
 * Checks that the README of the key-value store lists its whole HTTP API, so that a new route cannot go
 * undocumented.
 */
import { readFileSync } from "node:fs"
import { assert, it } from "@effect/vitest"
import * as OpenApi from "effect/http-api/OpenApi"
import * as KvHttp from "@effect-raft/kv/KvHttp"

it("packages/kv/README.md names each route of the store", () => {
  const readme = readFileSync(new URL("../../packages/kv/README.md", import.meta.url), "utf8")
  // Each route is written as in the README: its method in capitals, a space, and its path.
  const routes = Object.entries(OpenApi.fromApi(KvHttp.api).paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`)
  )
  // Without routes, the check below would pass for any README.
  assert.isAbove(routes.length, 4)
  const undocumented = routes.filter((route) => !readme.includes(`\`${route}`))
  assert.deepStrictEqual(undocumented, [])
})
