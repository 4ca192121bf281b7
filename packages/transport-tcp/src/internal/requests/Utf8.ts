/**
 * Turns the bytes that an HTTP client has sent into text, for the node's HTTP server, the web server and
 * etcd's gateway.
 *
 * JSON is always UTF-8 (RFC 8259), but some clients send ISO-8859-1, whatever their headers say. Effect's
 * `request.text` would silently replace each accented letter with U+FFFD, and a command would store that.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { HttpServerError, RequestParseError } from "effect/http/HttpServerError"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"

const decoder = new TextDecoder("utf-8", { fatal: true })

/** The text without its byte order mark, or `None` if the bytes are not UTF-8. */
export const decode: (bytes: ArrayBuffer | Uint8Array) => Option.Option<string> = Option.liftThrowable(
  (bytes: ArrayBuffer | Uint8Array) => decoder.decode(bytes)
)

export const invalidMessage: string =
  "The body is not UTF-8, so nothing was done. Encode it as UTF-8, and not as ISO-8859-1, for example"

export const invalidResponse: HttpServerResponse.HttpServerResponse = HttpServerResponse.jsonUnsafe(
  { error: "BadRequest", message: invalidMessage, in: "body" },
  { status: 400 }
)

/** If a route leaves this error unhandled, its client gets an explanation instead of Effect's empty 400. */
class InvalidBody extends RequestParseError {
  override [HttpServerRespondable.symbol](): Effect.Effect<HttpServerResponse.HttpServerResponse> {
    return Effect.succeed(invalidResponse)
  }
}

/** Whether reading a body has failed because it is not UTF-8. */
export const isInvalidBody = (error: unknown): boolean =>
  error instanceof HttpServerError && error.reason instanceof InvalidBody

/** Like `request.text`, but fails if the body is not UTF-8. */
export const readText = (request: HttpServerRequest): Effect.Effect<string, HttpServerError> =>
  Effect.flatMap(request.arrayBuffer, (bytes) =>
    Option.match(decode(bytes), {
      onSome: Effect.succeed,
      onNone: () =>
        Effect.fail(
          new HttpServerError({ reason: new InvalidBody({ request, description: invalidMessage }) })
        )
    })
  )

/**
 * Replaces the request's `text` with {@link readText}. `request.json`, `schemaBodyJson` and `HttpApi` all read
 * `text`, and Effect has no setting for its decoder.
 *
 * A server can't check the body in advance instead. Only the route knows whether its body is text, how large
 * it may be, and whether to read it as a stream.
 */
export const makeStrict = (request: HttpServerRequest): HttpServerRequest =>
  Object.defineProperties(request, strictMembers)

const strictMembers: PropertyDescriptorMap = {
  text: {
    get(this: HttpServerRequest) {
      return readText(this)
    }
  },
  // `modify` returns a new request, for example when a router removes a prefix from the path.
  modify: {
    value(this: HttpServerRequest, changes: Parameters<HttpServerRequest["modify"]>[0]) {
      const original = Object.getPrototypeOf(this) as HttpServerRequest
      return makeStrict(original.modify.call(this, changes))
    }
  }
}
