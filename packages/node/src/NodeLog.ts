/**
 * Production logging, as used by `effect-raft serve`: one logfmt line per message, on standard error.
 *
 * @since 0.1.0
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Predicate from "effect/Predicate"
import * as Runtime from "effect/Runtime"
import * as Log from "./internal/Log.ts"

/**
 * Writes each message as one line of logfmt to standard error. If standard error is systemd's journal, each
 * line gets the priority that matches its log level. While more than 1 MiB is unread, lines are dropped and
 * counted, so that a slow reader cannot fill the process's memory.
 *
 * @since 0.1.0
 * @category loggers
 */
export const logger: Logger.Logger<unknown, void> = Log.make()

/**
 * Runs a whole program with {@link logger} in place of Effect's default logger. Other loggers are kept, as is
 * a `Logger` that the program provides to its own layers. The error that ends the program is logged here too,
 * and `runMain` does not print it again.
 *
 * **Example**
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 * import { NodeLog, NodeRaft } from "@effect-raft/node"
 * import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0
 * }) {}
 *
 * const node = NodeRaft.layer(Counter, {
 *   nodeId: "n1",
 *   members: { n1: "127.0.0.1:7001" },
 *   directory: "data"
 * })
 * NodeRaft.launch(node).pipe(NodeLog.provide, NodeRuntime.runMain)
 * ```
 *
 * @since 0.1.0
 * @category running
 */
export const provide = <A, E, R>(program: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  program.pipe(
    Effect.onError(logFatalError),
    Effect.updateService(
      Logger.CurrentLoggers,
      (loggers) => new Set(Array.from(loggers, (each) => (each === Logger.defaultLogger ? logger : each)))
    )
  )

/**
 * Logs the error that ends the program, in place of `runMain`, which would not use {@link logger}.
 *
 * Despite its name, the flag `Runtime.errorReported` says whether an error _should_ be reported. So an error
 * for which it is `false` is skipped, and setting it to `false` keeps `runMain` from printing the error
 * again.
 */
const logFatalError = <E>(cause: Cause.Cause<E>): Effect.Effect<void> => {
  const error = Cause.squash(cause)
  if (Cause.hasInterruptsOnly(cause) || !Runtime.getErrorReported(error)) return Effect.void
  if (Predicate.isObjectKeyword(error)) Reflect.defineProperty(error, Runtime.errorReported, { value: false })
  return Effect.logError("The process is exiting with an error", cause)
}
