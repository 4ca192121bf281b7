/**
 * Checks in a `Simulation` that a session's commands are applied exactly once and in order, and that sessions
 * expire only by the timestamps of entries. Each answer of each node is compared with `SessionModel`, so a
 * node whose session table differs is detected at its first answer. Each difference is reported to
 * `onWrong`.
 *
 * The leader of a SQL machine evaluates a command (runs its handler) before it appends the entry. A stale
 * entry (one that was evaluated on another state) has no effect, and the leader evaluates the command again.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { LogEntry, LogIndex } from "@effect-raft/core/LogEntry"
import { EntryResult, Kind, type RaftTrace, SessionRecord } from "@effect-raft/core/unstable"
import * as Bytes from "effect/Bytes"
import type * as Coverage from "./Coverage.ts"
import { SessionModel, toExpected } from "./SessionModel.ts"

export interface SessionCheck {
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
): SessionCheck => {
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
  const recordOrder = (entry: LogEntry): string | undefined => {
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
    model.recordReply(entry.index, answer.reply)
    const wrong = isSequential ? recordOrder(entry) : undefined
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
