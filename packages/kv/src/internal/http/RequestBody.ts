/** Reads bodies that may be larger than those of most requests. */
import * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import type { HttpServerError } from "effect/http/HttpServerError"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import type * as ApiError from "./ApiError.ts"
import * as Failures from "./Failures.ts"

/** The bytes of a body, whatever its content type is. */
export const read = (
  request: HttpServerRequest,
  maxBytes: number
): Effect.Effect<Uint8Array, typeof ApiError.ValueTooLarge.Type | typeof ApiError.BadRequest.Type> => {
  const announcedBytes = Number(request.headers["content-length"])
  // The header is enough, so the body is not read.
  if (announcedBytes > maxBytes) return Effect.fail(Failures.valueTooLarge(announcedBytes, maxBytes))
  return request.arrayBuffer.pipe(
    Effect.provideService(HttpIncomingMessage.MaxBodySize, ByteSize.bytes(maxBytes)),
    Effect.mapBoth({
      onSuccess: (buffer) => new Uint8Array(buffer),
      onFailure: (error) =>
        isTooLarge(error)
          ? Failures.valueTooLarge(maxBytes + 1, maxBytes)
          : Failures.badRequest("body", "the body is incomplete")
    })
  )
}

const isTooLarge = ({ reason }: HttpServerError): boolean =>
  reason._tag === "RequestParseError" && reason.reason === "BodyTooLarge"
