/**
 * Constructs `ApiError`s, and describes their HTTP statuses for OpenAPI. Typed clients load this file, also
 * in browsers, so it must not import any server code.
 */
import * as Schema from "effect/Schema"
import { ApiError } from "../ApiError.ts"

/**
 * What each status means. The text appears in OpenAPI, and is the default message of an error with that
 * status.
 */
const descriptions: Readonly<Record<number, string>> = {
  400: "The input is invalid. The call had no effect.",
  401: "The credentials are missing or wrong. The call had no effect.",
  403: "The caller may not do this. The call had no effect.",
  409: "A database constraint was violated. The call had no effect.",
  410: "The command ran, but its reply is too large to send or to keep for a retry. Do not repeat it.",
  413: "The input is too large. The call had no effect.",
  415: "The body is not application/json. The call had no effect.",
  422: "The idempotency key was already used for a different call. This call had no effect.",
  429: "The caller is over a limit. The call had no effect; retry it later.",
  500: "The call failed on the server. See the server's log for the cause.",
  503: "The cluster is unavailable. The call had no effect; retry it on this or another server.",
  504: "The command may have been applied, or may still be. Retry it only with the same idempotency key.",
  507: "The storage is full. The call had no effect."
}

/**
 * The error Schemas of every endpoint. There is one for each status, because `HttpApi` takes the status from
 * the Schema.
 */
export const schemas = Object.entries(descriptions).map(([status, description]) =>
  Schema.Struct({ ...ApiError.fields, status: Schema.Literal(Number(status)) }).annotate({
    identifier: `ApiError${status}`,
    description,
    httpApiStatus: Number(status)
  })
)

/**
 * An error for a call that had no effect. If it may have had one, replace `outcome` in the result. A status
 * that is not in `descriptions` needs a `message`.
 */
export const make = (
  status: ApiError["status"],
  message = descriptions[status]!,
  field?: string
): ApiError => ({
  _tag: "ApiError",
  status,
  outcome: "none",
  message,
  ...(field !== undefined && { field })
})

/**
 * The error for a call that was refused because of overload. `isOverloaded` makes a page wait longer before
 * it retries.
 */
export const overloaded: ApiError = {
  ...make(503, "The server is overloaded. The call had no effect; retry it later."),
  isOverloaded: true
}
