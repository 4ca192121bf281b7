/**
 * The header of a _record_: a log entry that opens a client's session, carries one of its commands, keeps it
 * alive, or closes it. A session ensures that a command is applied only once, however often its client
 * retries it (Raft thesis, section 6.3).
 *
 * `Envelope.ts` encodes these headers, and `sessions/SessionTable.ts` applies them.
 */
import type { SessionId, SessionLimits } from "./SessionId.ts"

export type SessionHeader = Open | SessionCommand | KeepAlive | Close

interface Owned {
  /**
   * The id of the client that has sent the record, which the receiving node adds with `Envelope.addOwner`. It
   * is `null` for a client without an id, and absent if the node has added no owner.
   *
   * A session accepts only records with the same owner as the one that opened it. Session ids are easy to
   * guess, so another client could otherwise read the session's replies.
   */
  readonly owner?: string | null
}

/** Opens a session, unless there are already `maxSessions`. */
export interface Open extends Owned {
  readonly _tag: "Open"
  readonly limits: SessionLimits
  readonly maxSessions: number
}

/**
 * A command that is applied at most once, even if retries have put this record into the log several times.
 */
export interface SessionCommand extends Owned {
  readonly _tag: "Command"
  readonly session: SessionId
  /** The client's number for the command. A retry has the same number. */
  readonly sequence: number
  /** The client has acknowledged all commands with lower numbers, so their replies need no longer be kept. */
  readonly acknowledgedBelow: number
  /**
   * A fencing token: the command is applied only if its entry has this term. So if a later leader appends it,
   * it has no effect. Without a token, an entry of any term applies it.
   */
  readonly token?: number | undefined
}

/** Keeps an idle session from expiring, and acknowledges replies as a command does. */
export interface KeepAlive extends Owned {
  readonly _tag: "KeepAlive"
  readonly session: SessionId
  readonly acknowledgedBelow: number
}

export interface Close extends Owned {
  readonly _tag: "Close"
  readonly session: SessionId
}

/** Identifies a command of a session, and is the same for all of its retries. */
export const toSessionKey = ({ sequence, session }: SessionCommand): string => `${session.index}/${sequence}`
