/**
 * The error of all calls to a group.
 *
 * There is one error type, `RaftError`, with a tagged `reason`, so that new reasons do not change signatures. Handle
 * one reason with `Effect.catchReason("RaftError", "NotLeader", ...)`. To handle all of them, you need only two
 * properties: `isRetryable` says whether the same call may succeed later, and `outcome` whether the command may have taken effect.
 *
 * @since 0.1.0
 */
import * as Schema from "effect/Schema"
import type { Outcome } from "./internal/raft/errors/Outcome.ts"
import { RaftErrorReason } from "./internal/raft/errors/Reason.ts"

export {
  Lagging,
  MachineNotActive,
  MigrationPending,
  NoLeader,
  NotLeader,
  OutcomeUnknown,
  Overloaded,
  QueryStalled,
  ApiMismatch,
  Unreachable,
  VersionNotActive
} from "./internal/raft/errors/Unavailable.ts"
export {
  AccessDenied,
  AnswerTooLarge,
  CommandFailed,
  CommandTooLarge,
  Compacted,
  Forbidden,
  InvalidArgument,
  InvalidCommand,
  InvalidQuery,
  InvalidReply,
  QueryTooExpensive,
  QuotaExceeded
} from "./internal/raft/errors/Calls.ts"
export {
  AlreadyAcknowledged,
  IdempotencyKeyReused,
  SessionExpired,
  StaleToken
} from "./internal/raft/errors/Sessions.ts"
export { MembershipRejected, TransferFailed } from "./internal/raft/errors/Administration.ts"
export {
  BinaryTooOld,
  DuplicateNode,
  EngineMismatch,
  IncompatibleSchema,
  InvariantBroken,
  MachineFailure,
  MigrationChanged,
  MigrationFailed,
  ShuttingDown,
  StorageFailure
} from "./internal/raft/errors/Stops.ts"
export { HistoryChanged, StateDiverged } from "./internal/raft/errors/Divergence.ts"
export type { Outcome } from "./internal/raft/errors/Outcome.ts"
export { RaftErrorReason } from "./internal/raft/errors/Reason.ts"

/**
 * The error of all calls. `reason` says what has happened, and `outcome` whether the command may have taken effect.
 *
 * @example
 * ```ts
 * import { Effect, Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * const increment = Effect.gen(function* () {
 *   const counter = yield* Counter
 *   yield* counter.Increment()
 * }).pipe(
 *   Effect.catchTag("RaftError", (error) =>
 *     error.outcome === "unknown"
 *       ? Effect.logWarning(`The counter may have been incremented: ${error.message}`)
 *       : Effect.fail(error)
 *   )
 * )
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export class RaftError extends Schema.TaggedError<RaftError>()("RaftError", { reason: RaftErrorReason }) {
  override get message() {
    return this.reason.message
  }

  /** What a handler has thrown, with its stack trace. Only in the process that has run it; it is never sent to another. */
  override get cause(): unknown {
    return this.reason.cause
  }

  /** Whether the command may have taken effect. */
  get outcome(): Outcome {
    return this.reason.outcome
  }

  /**
   * Whether the same call may succeed later or at another node. That does not make a retry safe: if `outcome` is "unknown",
   * retry a command only with the `idempotencyKey` of its first attempt, or it may be applied twice.
   */
  get isRetryable(): boolean {
    return this.reason.isRetryable
  }
}

/**
 * The message of anything that was thrown. Shortened, because it may contain a whole value, and is sent to callers.
 *
 * @category functions
 * @since 0.1.0
 */
export const messageOf = (thrown: unknown): string =>
  (thrown instanceof Error ? thrown.message : String(thrown)).slice(0, 2000)

/**
 * Creates a `RaftError` from its reason.
 *
 * @category functions
 * @since 0.1.0
 */
export const fromReason = (reason: RaftErrorReason): RaftError => new RaftError({ reason })
