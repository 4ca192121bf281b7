/** Turns the failures of the state machine's methods, and invalid arguments, into a `KvError`. */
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
import type { TxnProblem } from "./machine/TxnCommand.ts"

type Reason = KvError.KvErrorReason

/** The `bound` of `Overloaded` when too many passwords are waiting to be checked. */
export const passwordsBound = "the limit of passwords waiting to be checked"

export const because = <R extends Reason>(reason: R): KvError.KvError<R> => new KvError.KvError({ reason })

export const fail = <R extends Reason>(reason: R) => Effect.fail(because(reason))

export const denied = (cause: AccessDenied) => because(toGroup<Denied>(cause))

export const invalidInput = (cause: KvError.InvalidInput["cause"]) =>
  because(toGroup<KvError.InvalidInput>(cause))

export const refuse = (cause: KvError.InvalidInput["cause"]) => Effect.fail(invalidInput(cause))

/** The error of a failed read. */
export const ofRead = ({ message: detail, reason }: RaftError): KvError.KvError<KvError.ReadReason> => {
  switch (reason._tag) {
    // These are the reasons of commands and of SQL. No node gives them for a read of the store, but the
    // protocol allows it.
    case "OutcomeUnknown":
    case "SessionExpired":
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

/** The error of a failed write. `valueBytes` is the size of its value, if it has one. */
export const ofWrite = (
  { message: detail, outcome, reason }: RaftError,
  valueBytes?: number
): KvError.KvError<KvError.WriteReason> => {
  if (outcome === "unknown" && reason._tag !== "OutcomeUnknown")
    return because(new OutcomeUnknown({ detail }))
  if (reason._tag === "InvalidInput" && reason.cause._tag === "CommandTooLarge") {
    const maxBytes = Math.max(0, reason.cause.maxBytes - maxOverheadBytes)
    return invalidInput(new KvError.ValueTooLarge({ bytes: valueBytes ?? reason.cause.bytes, maxBytes }))
  }
  switch (reason._tag) {
    // No node gives these for a write of the store that had no effect, but the protocol allows it.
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

/** Runs a command of the state machine. */
export const write = <A, R extends Reason = never>(
  command: Effect.Effect<A, RaftError | R>,
  valueBytes?: number
): Effect.Effect<A, KvError.KvError<KvError.WriteReason | R>> =>
  Effect.mapError(command, (error) => (isRaftError(error) ? ofWrite(error, valueBytes) : because(error)))

type Without<R, Tag> =
  Exclude<R, { readonly _tag: Tag }> extends infer Rest extends Reason ? KvError.KvError<Rest> : never

/**
 * Removes reasons from the type of a call that has handled them, or whose arguments rule them out. They
 * become defects.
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

export const invalidKey = (detail: string) => refuse(new KvError.InvalidKey({ detail }))

export const invalidRevision = (revision: number) => refuse(new KvError.InvalidRevision({ revision }))

export const invalidLease = (id: bigint) => refuse(new KvError.InvalidLeaseId({ id: String(id) }))

/** Runs a query of the state machine that can be refused. */
export const read = <A, R extends Reason = never>(
  query: Effect.Effect<A, RaftError | R>
): Effect.Effect<A, KvError.KvError<KvError.ReadReason | R>> =>
  Effect.mapError(query, (error) => (isRaftError(error) ? ofRead(error) : because(error)))

/** Fails for a transaction or a range that is refused before it is sent. */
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
