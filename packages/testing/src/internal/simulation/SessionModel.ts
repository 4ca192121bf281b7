/**
 * Predicts the answers of a node's session table. `SessionCheck` compares the nodes of a simulation with it.
 *
 * A session makes retries safe: its client numbers its commands, and each node keeps their replies in the
 * table, so that a command that is in the log twice is applied once. The client _acknowledges_ the replies
 * that it has received, and the table then drops them.
 */
import type { LogEntry, LogIndex } from "@effect-raft/core/LogEntry"
import { Kind, type SessionId, type SessionLimits, SessionRecord } from "@effect-raft/core/unstable"

/** The expected result of an entry. The model does not know the state machine's reply. */
export type Expected =
  | Exclude<SessionRecord.SessionAnswer, { readonly _tag: "Applied" }>
  | { readonly _tag: "Applied"; readonly index: LogIndex; readonly isRepeated: boolean }

interface ModelSession {
  readonly id: SessionId
  readonly limits: SessionLimits
  /** The time of the client's latest entry, plus the time that has passed between terms since then. */
  lastActiveMillis: number
  /** The client has acknowledged the replies to all commands with lower sequence numbers. */
  acknowledgedBelow: number
  /** The index at which each unacknowledged command was applied, by its sequence number. */
  readonly applied: Map<number, LogIndex>
}

/**
 * At the start of a term, no session expires for this long, or for half of its timeout if that is shorter.
 */
const maxGraceMillis = 2_000

/**
 * An error reply of up to `smallErrorBytes` counts as `smallErrorChargeBytes` against a session's limit, as
 * in the core's `chargedBytesOf`.
 */
const smallErrorBytes = 1024
const smallErrorChargeBytes = 256

/**
 * A model of the session table that is simple enough to be obviously right. Unlike the real table, it checks
 * every session for expiry at every entry, and encodes nothing.
 */
export class SessionModel {
  private sessions: ReadonlyArray<ModelSession> = []
  /** The timestamp of the latest `NoOp` entry, with which a leader begins its term. */
  private termStartMillis = 0
  /** The timestamp of the latest entry. */
  private lastEntryMillis = 0
  /** How many bytes the state machine's reply at each index counts against its session's limit. */
  private readonly replyBytes = new Map<LogIndex, number>()

  /** The number of sessions that are neither closed nor expired. */
  get size(): number {
    return this.sessions.length
  }

  /** Applies the next entry. Returns the expected result if it belongs to a session. */
  apply(entry: LogEntry): Expected | undefined {
    const { kind, timestampMillis } = entry
    if (kind === "NoOp") {
      this.termStartMillis = timestampMillis
      // No client can renew its session without a leader, so the time between two terms does not count.
      const gapMillis = timestampMillis - this.lastEntryMillis
      for (const session of this.sessions) session.lastActiveMillis += gapMillis
    } else {
      this.sessions = this.sessions.filter((session) => !this.hasExpired(session, timestampMillis))
    }
    this.lastEntryMillis = timestampMillis
    return kind === Kind.Session ? this.applyRecord(SessionRecord.decode(entry.payload), entry) : undefined
  }

  /** Takes back a command that `apply` has just counted as applied, because its entry has had no effect. */
  forget({ sequence, session }: SessionRecord.Command): void {
    this.sessions.find(({ id }) => id.index === session.index)?.applied.delete(sequence)
  }

  /** Records the size of the machine's reply at `index`. */
  recordReply(index: LogIndex, reply: Uint8Array): void {
    // The first byte of a reply is 0 for a success.
    const isSmallError = reply[0] !== 0 && reply.byteLength <= smallErrorBytes
    this.replyBytes.set(index, isSmallError ? smallErrorChargeBytes : reply.byteLength)
  }

  private hasExpired({ lastActiveMillis, limits }: ModelSession, nowMillis: number): boolean {
    const hasTimedOut = nowMillis >= lastActiveMillis + limits.timeoutMillis
    const graceMillis = Math.min(maxGraceMillis, limits.timeoutMillis / 2)
    return hasTimedOut && nowMillis >= this.termStartMillis + graceMillis
  }

  private applyRecord(record: SessionRecord.SessionRecord, entry: LogEntry): Expected {
    if (record._tag === "Open") return this.open(record, entry)
    const session = this.sessions.find(
      ({ id }) => id.index === record.session.index && id.term === record.session.term
    )
    if (session === undefined) return { _tag: "Expired" }
    session.lastActiveMillis = entry.timestampMillis
    if (record._tag === "Close") {
      this.sessions = this.sessions.filter((other) => other !== session)
      return { _tag: "Done" }
    }
    session.acknowledgedBelow = Math.max(session.acknowledgedBelow, record.acknowledgedBelow)
    for (const sequence of session.applied.keys())
      if (sequence < session.acknowledgedBelow) session.applied.delete(sequence)
    return record._tag === "KeepAlive" ? { _tag: "Done" } : this.applyCommand(session, record, entry)
  }

  private open(
    { limits, maxSessions }: Extract<SessionRecord.SessionRecord, { _tag: "Open" }>,
    entry: LogEntry
  ): Expected {
    if (this.sessions.length >= maxSessions) return { _tag: "Full", bound: "maxSessions", limit: maxSessions }
    const id = { index: entry.index, term: entry.term }
    const opened = {
      id,
      limits,
      lastActiveMillis: entry.timestampMillis,
      acknowledgedBelow: 0,
      applied: new Map<number, LogIndex>()
    }
    this.sessions = [...this.sessions, opened]
    return { _tag: "Opened", session: id, limits }
  }

  private applyCommand(
    session: ModelSession,
    { sequence, token }: SessionRecord.Command,
    { index, term }: LogEntry
  ): Expected {
    const { acknowledgedBelow, applied, limits } = session
    if (sequence < acknowledgedBelow) return { _tag: "Acknowledged", acknowledgedBelow }
    const appliedIndex = applied.get(sequence)
    if (appliedIndex !== undefined) return { _tag: "Applied", index: appliedIndex, isRepeated: true }
    // A command with a fencing token may be applied only in the term that the token names.
    if (token !== undefined && token !== term) return { _tag: "StaleToken", term }
    if (applied.size >= limits.maxReplies)
      return { _tag: "Full", bound: "maxSessionReplies", limit: limits.maxReplies }
    const keptBytes = applied
      .values()
      .reduce((sum, replyIndex) => sum + (this.replyBytes.get(replyIndex) ?? 0), 0)
    // The lowest unacknowledged command is exempt from this limit, because the client cannot acknowledge the
    // later replies until that command has ended.
    if (keptBytes >= limits.maxReplyBytes && sequence !== acknowledgedBelow)
      return { _tag: "Full", bound: "maxSessionReplyBytes", limit: limits.maxReplyBytes }
    applied.set(sequence, index)
    return { _tag: "Applied", index, isRepeated: false }
  }
}

/** Reduces an answer of the real table to the parts that the model predicts. */
export const toExpected = (answer: SessionRecord.SessionAnswer): Expected => {
  // For the session, a command whose handler has thrown counts as applied, because it will not run again.
  // Another check reports the handler.
  if (answer._tag === "Failed" && !answer.reason.isApplied)
    return { _tag: "Applied", index: answer.reason.index, isRepeated: answer.isRepeated }
  return answer._tag === "Applied"
    ? { _tag: "Applied", index: answer.index, isRepeated: answer.isRepeated }
    : answer
}
