/**
 * The exception behind a typed error. It is no field of the error's Schema, so it never leaves this process.
 */
import * as ErrorText from "./ErrorText.ts"

/** Sets `error.cause`. As in any `Error` it is not enumerable, so JSON omits it too. */
export const attach = <E extends Error>(error: E, cause: unknown): E => {
  const value = ErrorText.toError(cause)
  return value === undefined ? error : Object.defineProperty(error, "cause", { value, configurable: true })
}
