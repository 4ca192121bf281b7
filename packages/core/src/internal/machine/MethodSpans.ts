/**
 * The spans of a state machine's methods, such as `Bank.Transfer`. An application without a tracer has none.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import { RaftError } from "../../RaftError.ts"

/** The group and node that a method uses, as far as they are known. */
export type Attributes = Readonly<Record<string, string>>

/** Runs a query in a span, if the fiber has a tracer. */
export const query = <A, E>(
  fiber: Fiber.Fiber<unknown, unknown>,
  name: string,
  attributes: () => Attributes,
  call: Effect.Effect<A, E>
): Effect.Effect<A, E> =>
  fiber.cache.tracer === undefined
    ? call
    : Effect.withSpan(call, name, { kind: "client", attributes: attributes(), captureStackTrace: false })

/** The same for a command. The span also gets its outcome. */
export const command: typeof query = (fiber, name, attributes, call) =>
  fiber.cache.tracer === undefined
    ? call
    : query(
        fiber,
        name,
        attributes,
        Effect.onExit(call, (exit) => Effect.annotateCurrentSpan("raft.outcome", outcomeOf(exit)))
      )

/** "applied", also if the state machine has answered with an error of its own; otherwise as in `RaftError`. */
const outcomeOf = (exit: Exit.Exit<unknown, unknown>): "applied" | RaftError["outcome"] => {
  if (Exit.isSuccess(exit)) return "applied"
  const error = Option.getOrUndefined(Exit.findErrorOption(exit))
  if (error === undefined) return "unknown"
  return error instanceof RaftError ? error.outcome : "applied"
}
