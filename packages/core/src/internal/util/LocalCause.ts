/**
 * The exception behind a typed error. It is no field of the error's Schema, so it never leaves this process.
 */

/** Sets `error.cause`. As in any `Error` it is not enumerable, so JSON omits it too. */
export const attach = <E extends Error>(error: E, cause: unknown): E =>
  cause instanceof Error ? Object.defineProperty(error, "cause", { value: cause, configurable: true }) : error
