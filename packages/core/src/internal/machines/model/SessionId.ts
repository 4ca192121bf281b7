/**
 * The id and the limits of a client's session. A session is a replicated record about a client, which ensures
 * that a retried command is applied only once (see `sessions/SessionTable.ts`).
 */
import * as Schema from "effect/Schema"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import { Term } from "../../raft/model/Term.ts"

/**
 * The index and term of the entry that opened the session. The id is unique in the group even if an operator
 * has forced a new log, in which the same index may be used again, because that log continues in a new term.
 */
export const SessionId = Schema.Struct({
  index: LogIndex,
  term: Term
})
export type SessionId = typeof SessionId.Type

/** The limits of a session. They are part of the entry that opens it, so they are the same on every node. */
export const SessionLimits = Schema.Struct({
  /**
   * The session expires when it has been idle for this long, by the replicated clock
   * `ApplyMeta.uptimeMillis`.
   */
  timeoutMillis: Schema.Natural,
  /**
   * The most replies that are kept until the client acknowledges them. This also limits the number of pending
   * commands.
   */
  maxReplies: Schema.Natural,
  /**
   * The most bytes of kept replies. At the limit, only the pending command with the lowest sequence number is
   * applied, and the others fail with `Overloaded`.
   */
  maxReplyBytes: Schema.Natural
})
export type SessionLimits = typeof SessionLimits.Type

/** Formats an id for error messages, such as "17 of term 3". */
export const show = ({ index, term }: SessionId): string => `${index} of term ${term}`
