/**
 * Serves the static files of the dashboard's page, with security headers. The files come from `Page`. They
 * are loaded at the first request, and then kept in memory.
 */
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
 * The page may load nothing from other servers, and may not be shown in a frame. It displays data that
 * clients have written, such as the values of keys. So inline scripts are forbidden, and the last two
 * directives forbid turning any string into HTML or a script.
 */
const contentSecurityPolicy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "font-src 'self'",
  "img-src 'self' data:",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'"
].join("; ")

const securityHeaders = {
  "content-security-policy": contentSecurityPolicy,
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
      ...securityHeaders,
      // A new release can change the file, so a browser that has cached it must check its ETag each time.
      "cache-control": "no-cache",
      etag: `"${NodeCrypto.hash("sha256", bytes, "base64url")}"`
    }
  })
}

/**
 * Returns the handlers of `GET /` and of the files that the page loads. Tests pass their own `contents`
 * instead of the real page.
 */
export const make = Effect.fnUntraced(function* (contents: typeof Page.files = Page.files) {
  const scope = yield* Effect.scope
  const loadResponses = contents.pipe(
    Effect.map(
      (files) => new Map(Object.entries(files).map(([name, base64]) => [name, toResponse(name, base64)]))
    ),
    Effect.provideContext(yield* Layer.build(NodeHttpServer.layerHttpServices)),
    Effect.orDie
  )
  // Only a success is cached, so after a failure, the next request tries again.
  const cachedResponses = yield* Effect.cachedWithTTL(loadResponses, (exit) =>
    Exit.isSuccess(exit) ? Infinity : 0
  )

  const serveFile = Effect.gen(function* () {
    const request = yield* HttpServerRequest.HttpServerRequest
    // In a checkout, loading builds the page, which may take longer than a client waits. If that ran in the
    // request's fiber, each client that gave up would interrupt it, and the next request would start over.
    const loading = yield* Effect.forkIn(cachedResponses, scope)
    const responses = yield* Fiber.join(loading)
    const response = responses.get(fileNameOf(request.url))
    if (response === undefined) return HttpServerResponse.empty({ status: 404, headers: securityHeaders })
    const { etag } = response.headers
    // The header may list several ETags, and a proxy that compresses a file puts `W/` in front of its ETag.
    return request.headers["if-none-match"]?.includes(etag!) === true
      ? HttpServerResponse.empty({ status: 304, headers: { ...securityHeaders, etag } })
      : response
  })
  return { page: serveFile, files: serveFile }
})

/** Strips the leading slash and the query from a request's URL. The root stands for `index.html`. */
const fileNameOf = (url: string): string => url.replace(/^\/|\?.*/g, "") || "index.html"
