/**
 * A simple model of client sessions, to which the real session table is compared. It remembers every applied
 * command, checks every session for every entry, and encodes nothing.
 */
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { fromReason, NotLeader, OutcomeUnknown, type RaftError } from "@effect-raft/core/RaftError"
import {
  EntryResult,
  Kind,
  type RaftTrace,
  Session,
  type SessionId,
  type SessionLimits,
  SessionRecord
} from "@effect-raft/core/unstable"
import type { LogEntry, LogIndex } from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import type * as Coverage from "./Coverage.ts"

/** The expected result of an entry. The model does not know the state machine's reply. */
export type Expected =
  | Exclude<SessionRecord.SessionAnswer, { readonly _tag: "Applied" }>
  | { readonly _tag: "Applied"; readonly index: LogIndex; readonly isRepeated: boolean }

interface Session {
  readonly id: SessionId
  readonly limits: SessionLimits
  lastActiveMillis: number
  acknowledgedBelow: number
  /** The index at which each command was applied, by its sequence number. */
  readonly applied: Map<number, LogIndex>
}

export class SessionModel {
  private sessions: ReadonlyArray<Session> = []
  private termStartMillis = 0
  private lastMillis = 0
  /** Size of the machine's reply at an index. */
  private readonly replyBytes = new Map<LogIndex, number>()

  /** Sessions that are neither closed nor expired. */
  get size(): number {
    return this.sessions.length
  }

  /** Applies the next entry. Returns the expected result if it belongs to a session. */
  apply(entry: LogEntry): Expected | undefined {
    const { kind, timestampMillis } = entry
    if (kind === "NoOp") {
      this.termStartMillis = timestampMillis
      // The time between two terms does not count.
      for (const session of this.sessions) session.lastActiveMillis += timestampMillis - this.lastMillis
    } else this.sessions = this.sessions.filter((session) => !this.isOverdue(session, timestampMillis))
    this.lastMillis = timestampMillis
    return kind === Kind.Session ? this.applyRecord(SessionRecord.decode(entry.payload), entry) : undefined
  }

  /** The command that was just accepted has not run, because it was evaluated on a different state. */
  forget({ sequence, session }: SessionRecord.Command): void {
    this.sessions.find(({ id }) => id.index === session.index)?.applied.delete(sequence)
  }

  /** Records the size of the machine's reply at `index`. All errors of up to 1 KiB count the same. */
  answered(index: LogIndex, reply: Uint8Array): void {
    const isSmallError = reply[0] !== 0 && reply.byteLength <= 1024
    this.replyBytes.set(index, isSmallError ? 256 : reply.byteLength)
  }

  private isOverdue({ lastActiveMillis, limits }: Session, nowMillis: number): boolean {
    return (
      nowMillis >= lastActiveMillis + limits.timeoutMillis &&
      nowMillis >= this.termStartMillis + Math.min(2_000, limits.timeoutMillis / 2)
    )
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
    return record._tag === "KeepAlive" ? { _tag: "Done" } : this.command(session, record, entry)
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

  private command(
    session: Session,
    { sequence, token }: SessionRecord.Command,
    { index, term }: LogEntry
  ): Expected {
    const { acknowledgedBelow, applied, limits } = session
    if (sequence < acknowledgedBelow) return { _tag: "Acknowledged", acknowledgedBelow }
    const before = applied.get(sequence)
    if (before !== undefined) return { _tag: "Applied", index: before, isRepeated: true }
    if (token !== undefined && token !== term) return { _tag: "StaleToken", term }
    const kept = [...applied].filter(([number]) => number >= acknowledgedBelow)
    if (kept.length >= limits.maxReplies)
      return { _tag: "Full", bound: "maxSessionReplies", limit: limits.maxReplies }
    const keptBytes = kept.reduce((sum, [, at]) => sum + (this.replyBytes.get(at) ?? 0), 0)
    if (keptBytes >= limits.maxReplyBytes && sequence !== acknowledgedBelow)
      return { _tag: "Full", bound: "maxSessionReplyBytes", limit: limits.maxReplyBytes }
    applied.set(sequence, index)
    return { _tag: "Applied", index, isRepeated: false }
  }
}

/** The table's answer without the parts that the model does not have. */
export const toExpected = (answer: SessionRecord.SessionAnswer): Expected => {
  // To a session, a command whose handler has thrown has run too. Another check reports the handler.
  if (answer._tag === "Failed" && !answer.reason.isApplied)
    return { _tag: "Applied", index: answer.reason.index, isRepeated: answer.isRepeated }
  return answer._tag === "Applied"
    ? { _tag: "Applied", index: answer.index, isRepeated: answer.isRepeated }
    : answer
}

// --- clients -------------------------------------------------------------------------------------------

/** How long a client repeats a command, in virtual time. */
const defaultTimeoutMillis = 3_000

/**
 * A client that sends its commands through a session. It repeats a command with an unknown outcome, possibly
 * at another node, and opens a new session when the old one has expired.
 */
export interface SessionClient {
  readonly propose: (command: Uint8Array) => Effect.Effect<Session.Applied, RaftError>
  /** Closes the session if there is one. */
  readonly end: Effect.Effect<void>
}

/** `select` selects a node for each attempt. */
export const makeClient = (
  select: () => Session.NodeChannel,
  counters: Coverage.Counters,
  timeoutMillis = defaultTimeoutMillis
): SessionClient => {
  const anyNode = atAnyNode(select, counters)
  let current: { readonly session: Session.Session; readonly scope: Scope.Closeable } | undefined

  const end = Effect.suspend(() => {
    const left = current
    current = undefined
    return left === undefined ? Effect.void : Scope.close(left.scope, Exit.void)
  })

  const open = Effect.uninterruptibleMask((restore) =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const session = yield* restore(Scope.provide(Session.open(anyNode, { timeoutMillis }), scope)).pipe(
        Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
      )
      current = { session, scope }
      return session
    })
  )

  // The callers of a load spike share a client, and so its session.
  const openOnce = Semaphore.makeUnsafe(1).withPermit(
    Effect.suspend(() => (current === undefined ? open : Effect.succeed(current.session)))
  )

  return {
    propose: (command) =>
      Effect.gen(function* () {
        const session = current?.session ?? (yield* openOnce)
        return yield* Effect.tapError(session.sendExactlyOnce(command), (error) =>
          error.reason._tag === "SessionExpired" ? end : Effect.void
        )
      }),
    end
  }
}

/** Each attempt uses the node that `select` selects. A stopped node counts as one that is not the leader. */
const atAnyNode = (
  select: () => Session.NodeChannel,
  counters: Coverage.Counters
): Pick<Session.NodeChannel, "sendRecord"> => {
  let last = ""
  return {
    sendRecord: (record) =>
      Effect.suspend(() => {
        if (record._tag === "Command") {
          const name = `${record.session.index}/${record.sequence}`
          if (name === last) counters.retries += 1
          last = name
        }
        const sent = Effect.mapError(select().sendRecord(record), asTransient)
        if (record._tag !== "KeepAlive") return sent
        return Effect.tap(sent, ({ _tag }) =>
          Effect.sync(() => (counters.renewals += _tag === "Done" ? 1 : 0))
        )
      })
  }
}

const asTransient = (error: RaftError): RaftError => {
  if (error.reason._tag !== "NodeStopped") return error
  return fromReason(
    error.outcome === "none" ? new NotLeader({ leader: null }) : new OutcomeUnknown({ detail: error.message })
  )
}

// --- checks --------------------------------------------------------------------------------------------

/**
 * Checks that a session's commands are applied exactly once and in order, and that sessions expire only by
 * the timestamps of entries. Each answer of each node is compared with the model, so a node whose session
 * table differs is detected at its first answer.
 */
export interface Sessions {
  readonly makeTracer: (nodeId: NodeId) => RaftTrace.RaftTracer
  /**
   * An entry as this state machine received it: a session's command as an ordinary command if it was applied,
   * otherwise as an empty entry.
   */
  readonly unwrap: (entry: LogEntry | undefined) => LogEntry | undefined
}

const nothing = new Uint8Array(0)

/**
 * For the sessions of one machine. `isSequential`: every client sends one command at a time, so the order of
 * its commands is checked too.
 */
export const make = (
  machineId: number,
  counters: Coverage.Counters,
  onWrong: (what: string) => void,
  isSequential: boolean
): Sessions => {
  const model = new SessionModel()
  /** The answer of the first node that applied an entry, and the expected answer. */
  const known = new Map<
    LogIndex,
    { readonly answer: SessionRecord.SessionAnswer; readonly expected: string }
  >()
  /** The machine's reply to a command, by its index. */
  const replies = new Map<LogIndex, Uint8Array>()
  /** The last applied sequence number of each session, by the index that opened the session. */
  const lastApplied = new Map<LogIndex, number>()
  const staleIndexes = new Set<LogIndex>()
  let modelIndex = 0

  const count = (answer: SessionRecord.SessionAnswer): void => {
    if (answer._tag === "Opened") counters.sessionsOpened += 1
    if (answer._tag === "Expired") counters.sessionsExpired += 1
    if (answer._tag === "Applied" && answer.isRepeated) counters.repeatsSuppressed += 1
    if (answer._tag === "Acknowledged") counters.lateCopies += 1
  }

  /** The sequence numbers of a sequential client must increase. */
  const inOrder = (entry: LogEntry): string | undefined => {
    const record = SessionRecord.decode(entry.payload)
    if (record._tag !== "Command") return undefined
    const last = lastApplied.get(record.session.index) ?? 0
    lastApplied.set(record.session.index, record.sequence)
    return record.sequence > last
      ? undefined
      : `command ${record.sequence} of session ${record.session.index} was applied after command ${last}`
  }

  /** Called for the first node that applies the entry. */
  const first = (entry: LogEntry, answer: SessionRecord.SessionAnswer | undefined): void => {
    modelIndex = entry.index
    const expected = model.apply(
      entry.kind === Kind.Session && entry.machine !== machineId ? { ...entry, kind: "Command" } : entry
    )
    if (answer === undefined) return
    known.set(entry.index, { answer, expected: JSON.stringify(expected) })
    count(answer)
    if (answer._tag !== "Applied" || answer.index !== entry.index) return
    replies.set(entry.index, answer.reply)
    model.answered(entry.index, answer.reply)
    const wrong = isSequential ? inOrder(entry) : undefined
    if (wrong !== undefined) onWrong(wrong)
  }

  /** A session's verdict comes first, so only a command that it would run can be stale. */
  const firstStale = (entry: LogEntry): void => {
    modelIndex = entry.index
    staleIndexes.add(entry.index)
    counters.staleEvaluations += 1
    const expected = model.apply(entry)
    if (expected === undefined) return
    if (expected._tag === "Applied" && !expected.isRepeated)
      model.forget(SessionRecord.decode(entry.payload) as SessionRecord.Command)
    else onWrong(`the entry at index ${entry.index} is stale, expected ${JSON.stringify(expected)}`)
  }

  const compare = (
    nodeId: NodeId,
    index: LogIndex,
    answer: SessionRecord.SessionAnswer
  ): string | undefined => {
    // A command that is new to its session also counts as repeated if its idempotency key is known. The model
    // has no keys.
    const isNewToSession = answer._tag === "Applied" && answer.index === index
    const found = JSON.stringify(toExpected(isNewToSession ? { ...answer, isRepeated: false } : answer))
    const expected = known.get(index)?.expected
    if (found !== expected) return `${nodeId} answers ${found} at index ${index}, expected ${expected}`
    const reply = answer._tag === "Applied" ? replies.get(answer.index) : undefined
    return answer._tag === "Applied" && (reply === undefined || !Bytes.Equivalence(answer.reply, reply))
      ? `${nodeId} repeats the reply of index ${answer.index} at index ${index} with different bytes`
      : undefined
  }

  return {
    makeTracer: (nodeId) => ({
      onApplied: (entry, reply) => {
        const applied = EntryResult.fromReply(reply)
        if (applied._tag === "Stale" && entry.machine === machineId) {
          if (entry.index === modelIndex + 1) firstStale(entry)
          if (!staleIndexes.has(entry.index))
            onWrong(`the entry at index ${entry.index} is stale only on ${nodeId}`)
          return
        }
        const answer =
          applied._tag === "SessionAnswer" && entry.machine === machineId ? applied.answer : undefined
        if (entry.index === modelIndex + 1) first(entry, answer)
        const wrong = answer === undefined ? undefined : compare(nodeId, entry.index, answer)
        if (wrong !== undefined) onWrong(wrong)
      }
    }),
    unwrap: (entry) => {
      if (entry === undefined) return undefined
      if (entry.machine !== machineId || staleIndexes.has(entry.index))
        return { ...entry, kind: "NoOp", payload: nothing }
      if (entry.kind !== Kind.Session) return entry
      const answer = known.get(entry.index)?.answer
      const record = SessionRecord.decode(entry.payload)
      const wasApplied = answer?._tag === "Applied" && !answer.isRepeated && record._tag === "Command"
      return wasApplied
        ? { ...entry, kind: "Command", payload: record.command }
        : { ...entry, kind: "NoOp", payload: nothing }
    }
  }
}
