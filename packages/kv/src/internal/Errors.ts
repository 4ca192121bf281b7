/**
 * Builds the `KvError`s with which the key-value store's operations fail. They have three sources:
 *
 * - The cluster could not serve a call, so the state machine's method failed with a `RaftError`. `ofRead` and
 *   `ofWrite` translate it.
 * - The state machine refused the call, for example with `ConditionFailed`. Such an error is already a reason
 *   of `KvError`, and is only wrapped.
 * - An argument is invalid, so the call is not sent at all. See `refuse` and the functions named `invalid…`.
 *
 * Some reasons, such as `InvalidInput` and `Denied`, are _groups_, whose `cause` is the specific reason.
 */
import {
  InvalidCommand,
  InvalidQuery,
  OutcomeUnknown,
  type RaftError,
  Unreachable,
  type AccessDenied,
  type Denied
} from "@effect-raft/core/RaftError"
import { toGroup } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as KvError from "../KvError.ts"
import { maxOverheadBytes } from "./machine/KeyCodecs.ts"
import type { TxnProblem } from "./machine/TxnValidation.ts"

type Reason = KvError.KvErrorReason

/**
 * The `bound` of `Overloaded` when too many passwords are waiting to be checked. The etcd API recognizes this
 * text, and tells the client to try its login at another node.
 */
export const passwordsBound = "the limit of passwords waiting to be checked"

/** Wraps a reason in a `KvError`. */
export const because = <R extends Reason>(reason: R): KvError.KvError<R> => new KvError.KvError({ reason })

export const fail = <R extends Reason>(reason: R) => Effect.fail(because(reason))

/** The error for a caller that lacks valid credentials or a permission. Its reason is the group `Denied`. */
export const denied = (cause: AccessDenied) => because(toGroup<Denied>(cause))

/** The error for an invalid argument. Its reason is the group `InvalidInput`. */
export const invalidInput = (cause: KvError.InvalidInput["cause"]) =>
  because(toGroup<KvError.InvalidInput>(cause))

/** Fails with `invalidInput(cause)`. */
export const refuse = (cause: KvError.InvalidInput["cause"]) => Effect.fail(invalidInput(cause))

/**
 * Translates the failure of a query or a stream. A `RaftError` can have more reasons than `ReadReason`
 * allows, so each of the others is replaced by a reason that it does allow, with the original message as the
 * detail.
 */
export const ofRead = ({ message: detail, reason }: RaftError): KvError.KvError<KvError.ReadReason> => {
  switch (reason._tag) {
    // The reasons listed here belong to commands and to SQL. No node gives them for a read of the key-value
    // store, but the protocol allows them.
    case "OutcomeUnknown":
    case "SessionExpired":
      // A `waitedMillis` of 0 would mean that the nodes refuse this client, and that a retry is useless.
      return because(new Unreachable({ waitedMillis: 1, detail }))
    case "AlreadyAcknowledged":
    case "StaleToken":
    case "CommandFailed":
    case "InvalidReply":
    case "QuotaExceeded":
    case "QueryTooExpensive":
      return invalidInput(new InvalidQuery({ detail }))
    default:
      return because(reason)
  }
}

/**
 * Translates the failure of a command into a `WriteReason`. `valueBytes` is the size of the value that the
 * command writes, if it has one.
 */
export const ofWrite = (
  { message: detail, outcome, reason }: RaftError,
  valueBytes?: number
): KvError.KvError<KvError.WriteReason> => {
  // The store promises that a write which may have taken effect always fails with `OutcomeUnknown`.
  if (outcome === "unknown" && reason._tag !== "OutcomeUnknown")
    return because(new OutcomeUnknown({ detail }))
  // Callers deal in values, not in encoded commands, so tell them how large a value may be.
  if (reason._tag === "InvalidInput" && reason.cause._tag === "CommandTooLarge") {
    const maxBytes = Math.max(0, reason.cause.maxBytes - maxOverheadBytes)
    return invalidInput(new KvError.ValueTooLarge({ bytes: valueBytes ?? reason.cause.bytes, maxBytes }))
  }
  switch (reason._tag) {
    // No node gives these reasons for a write to the key-value store that had no effect, but the protocol
    // allows them.
    case "AlreadyAcknowledged":
    case "StaleToken":
    case "AnswerTooLarge":
    case "QueryStalled":
    case "QueryTooExpensive":
      return invalidInput(new InvalidCommand({ detail }))
    default:
      return because(reason)
  }
}

const isRaftError = (error: RaftError | Reason): error is RaftError => error._tag === "RaftError"

/**
 * Turns the errors of a command into `KvError`s. `R` are the reasons with which the state machine itself can
 * refuse the command. For `valueBytes`, see `ofWrite`.
 */
export const write = <A, R extends Reason = never>(
  command: Effect.Effect<A, RaftError | R>,
  valueBytes?: number
): Effect.Effect<A, KvError.KvError<KvError.WriteReason | R>> =>
  Effect.mapError(command, (error) => (isRaftError(error) ? ofWrite(error, valueBytes) : because(error)))

/** Like `write`, for a query that the state machine can refuse. */
export const read = <A, R extends Reason = never>(
  query: Effect.Effect<A, RaftError | R>
): Effect.Effect<A, KvError.KvError<KvError.ReadReason | R>> =>
  Effect.mapError(query, (error) => (isRaftError(error) ? ofRead(error) : because(error)))

/** A `KvError` with those reasons of `R` that do not have this tag. */
type Without<R, Tag> =
  Exclude<R, { readonly _tag: Tag }> extends infer Rest extends Reason ? KvError.KvError<Rest> : never

/**
 * Removes reasons from the error type of a call, because the call has already handled them or its arguments
 * make them impossible. For example, a put without a lease cannot fail with `LeaseNotFound`. If such a reason
 * occurs all the same, it becomes a defect.
 */
export const ruleOut =
  <Tag extends Reason["_tag"]>(...tags: ReadonlyArray<Tag>) =>
  <A, E extends KvError.KvError, R>(call: Effect.Effect<A, E, R>) => {
    type Rest = Without<E["reason"], Tag>
    return Effect.catch(call, (error): Effect.Effect<never, Rest> =>
      tags.some((tag) => tag === error.reason._tag)
        ? Effect.die(error)
        : Effect.fail(error as unknown as Rest)
    )
  }

/**
 * Fails a read at a revision that the node does not have. The node has answered with the span of revisions
 * that it does have, and the requested one is either too new or too old.
 */
export const noHistory = (
  { oldest, revision: current }: { readonly oldest: number; readonly revision: number },
  requestedRevision = 0
): Effect.Effect<never, KvError.KvError<KvError.Compacted | KvError.FutureRevision>> =>
  fail(
    requestedRevision > current
      ? new KvError.FutureRevision({ revision: requestedRevision, current })
      : new KvError.Compacted({ oldest, newest: current })
  )

export const invalidKey = (detail: string) => refuse(new KvError.InvalidKey({ detail }))

export const invalidRevision = (revision: number) => refuse(new KvError.InvalidRevision({ revision }))

export const invalidLease = (id: bigint) => refuse(new KvError.InvalidLeaseId({ id: String(id) }))

/** Fails with the error for a problem that validation has found in a transaction or a range request. */
export const invalidRequest = (
  problem: TxnProblem
): Effect.Effect<never, KvError.KvError<KvError.InvalidInput>> => {
  switch (problem._tag) {
    case "InvalidKey":
      return invalidKey(problem.message)
    case "InvalidRevision":
      return invalidRevision(problem.revision)
    case "InvalidLeaseId":
      return invalidLease(problem.id)
    case "InvalidLimit":
      return refuse(new KvError.InvalidLimit({ limit: problem.limit }))
    case "DuplicateKey":
      return refuse(new KvError.DuplicateKey({ key: problem.key }))
    case "TooManyOperations":
      return refuse(new KvError.TooManyOperations({ detail: problem.message }))
  }
}
