/**
 * The id of a client's session: the index and term of the entry that opened it. It is unique in the group,
 * even after an operator has forced a new log, because that begins a new term.
 */
import * as Schema from "effect/Schema"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import { Term } from "../../raft/model/Term.ts"

export const SessionId = Schema.Struct({
  /** Index of the entry that opened it. */
  index: LogIndex,
  /** Term of that entry. */
  term: Term
})
export type SessionId = typeof SessionId.Type

/** The limits of a session. They are part of the entry that opens it, so they are the same on every node. */
export const SessionLimits = Schema.Struct({
  /** The session expires when it has been idle for this long, in milliseconds of the log's time. */
  timeoutMillis: Schema.Natural,
  /**
   * Replies that are kept until the client acknowledges them, and so the largest number of pending commands.
   */
  maxReplies: Schema.Natural,
  /** Bytes of kept replies. At the limit, further commands fail with `Overloaded`. */
  maxReplyBytes: Schema.Natural
})
export type SessionLimits = typeof SessionLimits.Type

/** For messages. */
export const show = ({ index, term }: SessionId): string => `${index} of term ${term}`
