/** The session's part of an envelope (thesis, section 6.3). */
import type { SessionId, SessionLimits } from "./SessionId.ts"

export type SessionHeader = Open | SessionCommand | KeepAlive | Close

interface Owned {
  /**
   * The id of the client, set by `Envelope.addOwner`. A session accepts only records with the owner that has
   * opened it.
   */
  readonly owner?: string | null
}

/** Opens a session, unless there are already `maxSessions`. */
export interface Open extends Owned {
  readonly _tag: "Open"
  readonly limits: SessionLimits
  readonly maxSessions: number
}

/** A command that is applied at most once, even if the log contains several copies of this record. */
export interface SessionCommand extends Owned {
  readonly _tag: "Command"
  readonly session: SessionId
  /** The client's number for the command. A retry has the same number. */
  readonly sequence: number
  /** The client has acknowledged all commands with lower numbers. */
  readonly acknowledgedBelow: number
  /** The command is applied only by an entry of this term. Default: by an entry of any term. */
  readonly token?: number | undefined
}

/** Keeps an idle session alive. */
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
