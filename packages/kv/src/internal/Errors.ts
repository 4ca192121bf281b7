/** Turns the failures of the state machine's methods, and invalid arguments, into a `KvError`. */
import { type RaftError, specificOf } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import * as KvError from "../KvError.ts"
import { maxOverheadBytes } from "./machine/KeyCodecs.ts"
import type { TxnProblem } from "./machine/TxnCommand.ts"

export const because = (reason: KvError.KvErrorReason): KvError.KvError => new KvError.KvError({ reason })

export const fail = (reason: KvError.KvErrorReason): Effect.Effect<never, KvError.KvError> =>
  Effect.fail(because(reason))

/** The error of a failed read, or of a write without effect. */
export const ofRead = ({ message, reason }: RaftError): KvError.KvError => {
  if (reason._tag === "Denied") return because(reason.cause)
  if (reason._tag === "QuotaExceeded") return because(reason)
  // The work of the store's queries is bounded, so none of them is the cause of a stall.
  if (reason.isRetryable || reason._tag === "QueryStalled")
    return because(new KvError.Unavailable({ detail: message, raft: reason }))
  return because(new KvError.Refused({ detail: reason._tag === "Unreachable" ? reason.detail : message }))
}

/** The error of a failed write. `valueBytes` is the size of its value, if it has one. */
export const ofWrite = (error: RaftError | KvError.KvErrorReason, valueBytes?: number): KvError.KvError => {
  if (error._tag !== "RaftError") return because(error)
  const reason = specificOf(error.reason)
  if (reason._tag === "OutcomeUnknown") {
    const { detail, index, term } = reason
    const position = { ...(index !== undefined && { index }), ...(term !== undefined && { term }) }
    return because(new KvError.OutcomeUnknown({ detail, ...position }))
  }
  if (reason._tag === "CommandTooLarge") {
    const maxBytes = Math.max(0, reason.maxBytes - maxOverheadBytes)
    return because(new KvError.ValueTooLarge({ bytes: valueBytes ?? reason.bytes, maxBytes }))
  }
  return error.outcome === "unknown"
    ? because(new KvError.OutcomeUnknown({ detail: error.message }))
    : ofRead(error)
}

/** Runs a command of the state machine. */
export const write = <A>(
  command: Effect.Effect<A, RaftError | KvError.KvErrorReason>,
  valueBytes?: number
): Effect.Effect<A, KvError.KvError> => Effect.mapError(command, (error) => ofWrite(error, valueBytes))

export const invalidKey = (detail: string) => fail(new KvError.KeyInvalid({ detail }))

export const invalidRevision = (revision: number) => fail(new KvError.RevisionInvalid({ revision }))

export const invalidLease = (id: bigint) => fail(new KvError.LeaseIdInvalid({ id: String(id) }))

/** Runs a query of the state machine that can be refused. */
export const read = <A>(
  query: Effect.Effect<A, RaftError | KvError.KvErrorReason>
): Effect.Effect<A, KvError.KvError> =>
  Effect.mapError(query, (error) => (error._tag === "RaftError" ? ofRead(error) : because(error)))

/** Fails for a transaction or a range that is refused before it is sent. */
export const invalidRequest = (problem: TxnProblem): Effect.Effect<never, KvError.KvError> => {
  switch (problem._tag) {
    case "KeyInvalid":
      return invalidKey(problem.message)
    case "RevisionInvalid":
      return invalidRevision(problem.revision)
    case "LeaseIdInvalid":
      return invalidLease(problem.id)
    case "LimitInvalid":
      return fail(new KvError.LimitInvalid({ limit: problem.limit }))
    case "DuplicateKey":
      return fail(new KvError.DuplicateKey({ key: problem.key }))
    case "TooManyOperations":
      return fail(new KvError.TooManyOperations({ detail: problem.message }))
  }
}
