import type { RaftError } from "@effect-raft/core"
import { ByteSize, Effect, type Schema } from "effect"
import { HttpIncomingMessage, HttpRouter, type HttpServerError, HttpServerResponse } from "effect/http"

export const respond = (status: number, body: object) =>
  Effect.succeed(HttpServerResponse.jsonUnsafe(body, { status }))

/** The errors that get a fitting response without your help. A route must catch all others. */
type Handled = RaftError.RaftError | HttpServerError.HttpServerError | Schema.SchemaError

export const route = <R>(
  method: "GET" | "POST" | "PUT" | "DELETE",
  path: HttpRouter.PathInput,
  handler: Effect.Effect<HttpServerResponse.HttpServerResponse, Handled, R>
) =>
  HttpRouter.add(
    method,
    path,
    handler.pipe(
      Effect.catchTag("SchemaError", ({ message }) => respond(400, { message })),
      Effect.provideService(HttpIncomingMessage.MaxBodySize, ByteSize.kibibytes(16))
    )
  )
