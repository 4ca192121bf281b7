/**
 * Client sessions in a simulation. A session makes retries safe: its client numbers its commands, and each
 * node keeps their replies in a session table, so that a command that is in the log twice is applied once.
 * The client _acknowledges_ the replies that it has received, and the table then drops them.
 *
 * This file has three parts:
 *
 * - `SessionModel` predicts the answers of the session table.
 * - `makeClient` makes a simulated client that sends its commands through a session.
 * - `make` compares the answers of all nodes with the model, and reports each difference to `onWrong`.
 *
 * The leader of a SQL machine _evaluates_ a command: it runs the handler before it appends the entry. The
 * entry is _stale_ if it is then applied to a different state than the one on which the handler ran. Such an
 * entry has no effect, and the leader evaluates the command again.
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

interface ModelSession {
  readonly id: SessionId
  readonly limits: SessionLimits
  /** The time of the client's latest entry, plus the time that has passed between terms since then. */
  lastActiveMillis: number
  /** The client has acknowledged the replies to all commands with lower sequence numbers. */
  acknowledgedBelow: number
  /** The index at which each command was applied, by its sequence number. */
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
 * A model of the session table that is simple enough to be obviously right. Unlike the real table, it
 * remembers every applied command, checks every session for expiry at every entry, and encodes nothing.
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

  /** Takes back a command that `apply` has just counted as applied, because its entry was stale. */
  forget({ sequence, session }: SessionRecord.Command): void {
    this.sessions.find(({ id }) => id.index === session.index)?.applied.delete(sequence)
  }

  /** Records the size of the machine's reply at `index`. */
  answered(index: LogIndex, reply: Uint8Array): void {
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
    const unacknowledged = [...applied].filter(([number]) => number >= acknowledgedBelow)
    if (unacknowledged.length >= limits.maxReplies)
      return { _tag: "Full", bound: "maxSessionReplies", limit: limits.maxReplies }
    const keptBytes = unacknowledged.reduce(
      (sum, [, replyIndex]) => sum + (this.replyBytes.get(replyIndex) ?? 0),
      0
    )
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

/** Makes a client. It calls `selectNode` before each attempt, to choose the node to which it sends. */
export const makeClient = (
  selectNode: () => Session.NodeChannel,
  counters: Coverage.Counters,
  timeoutMillis = defaultTimeoutMillis
): SessionClient => {
  const anyNode = atAnyNode(selectNode, counters)
  /** The open session. The first command opens it, and `end` clears it. */
  let current: { readonly session: Session.Session; readonly scope: Scope.Closeable } | undefined

  const end = Effect.suspend(() => {
    const ending = current
    current = undefined
    return ending === undefined ? Effect.void : Scope.close(ending.scope, Exit.void)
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

  // During a load spike many callers share one client. The semaphore keeps each of them from opening a
  // session of its own.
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

/**
 * A channel that sends each record to the node that `selectNode` returns. It also counts retries and
 * successful keep-alives, for the report of what a run has covered.
 */
const atAnyNode = (
  selectNode: () => Session.NodeChannel,
  counters: Coverage.Counters
): Pick<Session.NodeChannel, "sendRecord"> => {
  /** The session and sequence number of the command that was sent last. Sending it again is a retry. */
  let lastCommandId = ""
  return {
    sendRecord: (record) =>
      Effect.suspend(() => {
        if (record._tag === "Command") {
          const commandId = `${record.session.index}/${record.sequence}`
          if (commandId === lastCommandId) counters.retries += 1
          lastCommandId = commandId
        }
        const sent = Effect.mapError(selectNode().sendRecord(record), asTransient)
        if (record._tag !== "KeepAlive") return sent
        return Effect.tap(sent, ({ _tag }) =>
          Effect.sync(() => {
            if (_tag === "Done") counters.renewals += 1
          })
        )
      })
  }
}

/**
 * Turns `NodeStopped` into an error after which a session tries again, because the next attempt may reach
 * another node. The new error still says whether the command may have taken effect.
 */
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
   * Returns an entry as this state machine saw it. A session's command becomes an ordinary command if this
   * entry applied it. Other entries of sessions, stale entries and those of other machines become empty
   * `NoOp` entries.
   */
  readonly unwrap: (entry: LogEntry | undefined) => LogEntry | undefined
}

const emptyPayload = new Uint8Array(0)

const toNoOp = (entry: LogEntry): LogEntry => ({ ...entry, kind: "NoOp", payload: emptyPayload })

/**
 * Makes the check for the sessions of one state machine. Set `isSequential` if every client sends one command
 * at a time; the order of each session's commands is then checked too.
 */
export const make = (
  machineId: number,
  counters: Coverage.Counters,
  onWrong: (what: string) => void,
  isSequential: boolean
): Sessions => {
  const model = new SessionModel()
  /** For each index, the answer of the first node that applied the entry, and the model's answer as JSON. */
  const firstAnswers = new Map<
    LogIndex,
    { readonly answer: SessionRecord.SessionAnswer; readonly expected: string }
  >()
  /** The machine's reply to a command, by its index. */
  const replies = new Map<LogIndex, Uint8Array>()
  /** The last applied sequence number of each session, by the index that opened the session. */
  const lastSequences = new Map<LogIndex, number>()
  const staleIndexes = new Set<LogIndex>()
  /** The index of the last entry that the model has applied. The node that is furthest ahead advances it. */
  let modelIndex = 0

  const countAnswer = (answer: SessionRecord.SessionAnswer): void => {
    if (answer._tag === "Opened") counters.sessionsOpened += 1
    if (answer._tag === "Expired") counters.sessionsExpired += 1
    if (answer._tag === "Applied" && answer.isRepeated) counters.repeatsSuppressed += 1
    if (answer._tag === "Acknowledged") counters.lateCopies += 1
  }

  /** Records an applied command. Returns a complaint unless its sequence number is the session's highest. */
  const checkOrder = (entry: LogEntry): string | undefined => {
    const record = SessionRecord.decode(entry.payload)
    if (record._tag !== "Command") return undefined
    const last = lastSequences.get(record.session.index) ?? 0
    lastSequences.set(record.session.index, record.sequence)
    return record.sequence > last
      ? undefined
      : `command ${record.sequence} of session ${record.session.index} was applied after command ${last}`
  }

  /** Applies an entry to the model, and records the answer. Called for the first node that applies it. */
  const advanceModel = (entry: LogEntry, answer: SessionRecord.SessionAnswer | undefined): void => {
    modelIndex = entry.index
    // Each state machine has its own sessions. For this model, an entry that belongs to the sessions of
    // another one only advances the time.
    const isOfOtherSessions = entry.kind === Kind.Session && entry.machine !== machineId
    const expected = model.apply(isOfOtherSessions ? { ...entry, kind: "Command" } : entry)
    if (answer === undefined) return
    firstAnswers.set(entry.index, { answer, expected: JSON.stringify(expected) })
    countAnswer(answer)
    if (answer._tag !== "Applied" || answer.index !== entry.index) return
    replies.set(entry.index, answer.reply)
    model.answered(entry.index, answer.reply)
    const wrong = isSequential ? checkOrder(entry) : undefined
    if (wrong !== undefined) onWrong(wrong)
  }

  /**
   * Like `advanceModel`, for a stale entry. A node consults the session table before it looks at the
   * evaluation. So an entry of a session can be stale only if the table would have let its command run.
   */
  const advanceModelOverStale = (entry: LogEntry): void => {
    modelIndex = entry.index
    staleIndexes.add(entry.index)
    counters.staleEvaluations += 1
    const expected = model.apply(entry)
    if (expected === undefined) return
    if (expected._tag === "Applied" && !expected.isRepeated)
      model.forget(SessionRecord.decode(entry.payload) as SessionRecord.Command)
    else onWrong(`the entry at index ${entry.index} is stale, expected ${JSON.stringify(expected)}`)
  }

  /** Returns a complaint if a node's answer differs from the model's, or its reply from the first reply. */
  const checkAnswer = (
    nodeId: NodeId,
    index: LogIndex,
    answer: SessionRecord.SessionAnswer
  ): string | undefined => {
    // A node also reports a command as repeated if it is new to its session, but its idempotency key is
    // known. The model has no keys, so ignore `isRepeated` for such a command.
    const isNewToSession = answer._tag === "Applied" && answer.index === index
    const found = JSON.stringify(toExpected(isNewToSession ? { ...answer, isRepeated: false } : answer))
    const expected = firstAnswers.get(index)?.expected
    if (found !== expected) return `${nodeId} answers ${found} at index ${index}, expected ${expected}`
    if (answer._tag !== "Applied") return undefined
    const firstReply = replies.get(answer.index)
    if (firstReply !== undefined && Bytes.Equivalence(answer.reply, firstReply)) return undefined
    return `${nodeId} repeats the reply of index ${answer.index} at index ${index} with different bytes`
  }

  return {
    makeTracer: (nodeId) => ({
      onApplied: (entry, reply) => {
        const result = EntryResult.fromReply(reply)
        const isOfThisMachine = entry.machine === machineId
        const isNextForModel = entry.index === modelIndex + 1
        if (result._tag === "Stale" && isOfThisMachine) {
          if (isNextForModel) advanceModelOverStale(entry)
          if (!staleIndexes.has(entry.index))
            onWrong(`the entry at index ${entry.index} is stale only on ${nodeId}`)
          return
        }
        const answer = result._tag === "SessionAnswer" && isOfThisMachine ? result.answer : undefined
        if (isNextForModel) advanceModel(entry, answer)
        if (answer === undefined) return
        const wrong = checkAnswer(nodeId, entry.index, answer)
        if (wrong !== undefined) onWrong(wrong)
      }
    }),
    unwrap: (entry) => {
      if (entry === undefined) return undefined
      if (entry.machine !== machineId || staleIndexes.has(entry.index)) return toNoOp(entry)
      if (entry.kind !== Kind.Session) return entry
      const answer = firstAnswers.get(entry.index)?.answer
      const record = SessionRecord.decode(entry.payload)
      const wasApplied = answer?._tag === "Applied" && !answer.isRepeated && record._tag === "Command"
      return wasApplied ? { ...entry, kind: "Command", payload: record.command } : toNoOp(entry)
    }
  }
}
