/**
 * The error for every failure of a call that the contract does not declare. It is the same over HTTP and over
 * the WebSocket. This module does not load any server code, so a page may import it.
 *
 * @since 0.1.0
 */
import * as Schema from "effect/Schema"

/**
 * The Schema of an `ApiError`.
 *
 * @since 0.1.0
 * @category errors
 */
export const ApiError = Schema.TaggedStruct("ApiError", {
  /**
   * The HTTP status, which errors on the WebSocket have too:
   *
   * - 400, 413, 415: the input is invalid, too large, compressed, or not JSON.
   * - 401, 403: the caller is denied.
   * - 405: the HTTP method is wrong.
   * - 409: a database constraint was violated.
   * - 410: the command ran, but its reply is too large.
   * - 422: the idempotency key was already used for a different call.
   * - 429: the caller is over a limit.
   * - 500: a failure that a retry does not fix.
   * - 503: there is no leader, or the server is overloaded. Retry the call.
   * - 504: no result arrived in time.
   * - 507: the storage quota is used up.
   */
  status: Schema.Int,
  /** "none" if the call had no effect, and "unknown" if the command may have been applied. */
  outcome: Schema.Literals(["none", "unknown"]),
  message: Schema.String,
  /** With 400, the path of the invalid field, such as "items.0.count". */
  field: Schema.optionalKey(Schema.String),
  /**
   * With 503: the server is up, but overloaded. Wait at least a second before retrying, and longer each time.
   */
  isOverloaded: Schema.optionalKey(Schema.Boolean)
})

/**
 * The JSON body of a failed response, and the error of the typed client and of the atoms.
 *
 * @since 0.1.0
 * @category errors
 */
export type ApiError = typeof ApiError.Type
