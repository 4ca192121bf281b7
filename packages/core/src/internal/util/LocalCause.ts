/**
 * Attaches the exception that has caused a typed error, such as `InvalidQuery`, so that this process can log
 * its stack trace. The cause is not a field of the error's Schema, so it is never sent to a client or a
 * peer.
 */
import * as ErrorText from "./ErrorText.ts"

/**
 * Sets `error.cause`, unless `cause` is not an error, and returns `error`. As in any `Error`, the property is
 * not enumerable, so JSON omits it too.
 */
export const attach = <E extends Error>(error: E, cause: unknown): E => {
  const value = ErrorText.toError(cause)
  return value === undefined ? error : Object.defineProperty(error, "cause", { value, configurable: true })
}
