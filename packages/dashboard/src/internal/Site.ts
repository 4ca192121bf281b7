/** Serves the files of the page. */
import * as NodeCrypto from "node:crypto"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Mime from "effect/http/Mime"
import * as Page from "./Page.ts"

/**
 * The page loads nothing from elsewhere, and is shown in no frame. A value of a key can never become a
 * script.
 */
const policy = [
  ...[
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "font-src 'self'",
    "img-src 'self' data:"
  ],
  ...["connect-src 'self'", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'"],
  ...["require-trusted-types-for 'script'", "trusted-types 'none'"]
].join("; ")

const headers = {
  "content-security-policy": policy,
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff"
}

const toResponse = (name: string, base64: string) => {
  const bytes = Buffer.from(base64, "base64")
  const type = Option.getOrElse(Mime.getType(name), () => "application/octet-stream")
  return HttpServerResponse.uint8Array(bytes, {
    contentType: type.startsWith("text/") ? `${type}; charset=utf-8` : type,
    headers: {
      ...headers,
      "cache-control": "no-cache",
      etag: `"${NodeCrypto.hash("sha256", bytes, "base64url")}"`
    }
  })
}

/** The handler of `GET /` and of the files that the page loads. `contents` replaces the page. */
export const make = Effect.fnUntraced(function* (contents: typeof Page.files = Page.files) {
  const scope = yield* Effect.scope
  const load = contents.pipe(
    Effect.map((all) => new Map(Object.entries(all).map(([name, text]) => [name, toResponse(name, text)]))),
    Effect.provideContext(yield* Layer.build(NodeHttpServer.layerHttpServices)),
    Effect.orDie
  )
  // After a failure, the next request tries again.
  const responses = yield* Effect.cachedWithTTL(load, (exit) => (Exit.isSuccess(exit) ? Infinity : 0))
  const file = Effect.gen(function* () {
    const request = yield* HttpServerRequest.HttpServerRequest
    // Not in the request's fiber: after each timeout of a client, the next request would start one more
    // build.
    const all = yield* Fiber.join(yield* Effect.forkIn(responses, scope))
    const found = all.get(request.url.replace(/^\/|\?.*/g, "") || "index.html")
    if (found === undefined) return HttpServerResponse.empty({ status: 404, headers })
    const { etag } = found.headers
    return request.headers["if-none-match"] === etag
      ? HttpServerResponse.empty({ status: 304, headers: { ...headers, etag } })
      : found
  })
  return { page: file, files: file }
})
