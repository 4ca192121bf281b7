/**
 * `HttpServices` copies the keys of two of Effect's services. If Effect renamed one, the core would no longer
 * see that code runs in a request, and the server's rights could pass into it.
 */
import { assert, it } from "@effect/vitest"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServices from "../../../src/internal/machines/model/HttpServices.ts"

it("the copied services have the same keys as Effect's", () => {
  assert.strictEqual(HttpServices.HttpServerRequest.key, HttpServerRequest.HttpServerRequest.key)
  assert.strictEqual(HttpServices.RouteContext.key, HttpRouter.RouteContext.key)
})
