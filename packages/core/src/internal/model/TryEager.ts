import * as Exit from "effect/Exit"

/**
 * Like `Effect.try`, but runs `code` at once, so that `Effect.flatMapEager` continues without a step of the fiber. Only for
 * pure code such as a codec, which on the path of every call costs less than that step.
 */
export const tryEager = <A, E>(code: () => A, onThrow: (cause: unknown) => E): Exit.Exit<A, E> => {
  try {
    return Exit.succeed(code())
  } catch (cause) {
    return Exit.fail(onThrow(cause))
  }
}
