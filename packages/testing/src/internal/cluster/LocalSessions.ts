/**
 * Client sessions without a cluster: one state machine with its session table in memory. The test sets the log's clock
 * and may make calls fail.
 */
import * as Effect from "effect/Effect"
import { fromReason, type RaftError } from "@effect-raft/core/RaftError"
import { type LogEntry, type LogIndex, Term } from "@effect-raft/core/LogEntry"
import {
  type Machine,
  Replica,
  type SessionAnswer,
  type SessionLimits,
  SessionOperations,
  SessionRecord
} from "@effect-raft/core/unstable"

export interface LocalSessions<Command, Reply, View> {
  readonly operations: SessionOperations.SessionOperations<Command, Reply>
  readonly view: () => View
  /** All requested records, in order. */
  readonly records: ReadonlyArray<SessionRecord.SessionRecord>
}

export interface Options {
  readonly limits: SessionLimits
  readonly maxSessions?: number
  /** The timestamp of log entries. Default: always 0. */
  readonly nowMillis?: () => number
  /** The error of a call before its command is applied; `undefined` lets it be applied. */
  readonly failBefore?: (record: SessionRecord.SessionRecord) => RaftError | undefined
  /** The error of a call after its command was applied. */
  readonly failAfter?: (record: SessionRecord.SessionRecord) => RaftError | undefined
}

export const make = <Command, Reply, View>(
  machine: Machine<Command, Reply, View>,
  options: Options
): LocalSessions<Command, Reply, View> => {
  const replica = Replica.make(machine)
  const records: Array<SessionRecord.SessionRecord> = []
  const nowMillis = options.nowMillis ?? (() => 0)

  const apply = (record: SessionRecord.SessionRecord): SessionAnswer => {
    records.push(record)
    const entry: LogEntry = {
      index: records.length as LogIndex,
      term: Term.make(1),
      kind: "Session",
      timestampMillis: nowMillis(),
      payload: SessionRecord.encode(record)
    }
    return replica.apply(entry) as SessionAnswer
  }

  const ask = <A>(record: SessionRecord.SessionRecord, onAnswer: (answer: SessionAnswer) => A | undefined) =>
    Effect.suspend((): Effect.Effect<A, RaftError> => {
      const before = options.failBefore?.(record)
      if (before !== undefined) return Effect.fail(before)
      const answer = apply(record)
      const after = options.failAfter?.(record)
      if (after !== undefined) return Effect.fail(after)
      const value = onAnswer(answer)
      return value === undefined
        ? Effect.fail(fromReason(SessionOperations.reasonOf(answer, record)))
        : Effect.succeed(value)
    })

  return {
    operations: {
      open: ask(
        { _tag: "Open", limits: options.limits, maxSessions: options.maxSessions ?? 4096 },
        (answer) => (answer._tag === "Opened" ? answer : undefined)
      ),
      propose: ({ command, ...numbers }) =>
        ask({ _tag: "Command", ...numbers, command: machine.command.encode(command) }, (answer) =>
          answer._tag === "Applied"
            ? { index: answer.index, term: answer.term, reply: machine.reply.decode(answer.reply) }
            : undefined
        ),
      keepAlive: (numbers) => Effect.asVoid(ask({ _tag: "KeepAlive", ...numbers }, done)),
      close: (session) => Effect.asVoid(ask({ _tag: "Close", session }, done))
    },
    view: replica.view,
    records
  }
}

const done = (answer: SessionAnswer) => (answer._tag === "Done" ? answer : undefined)
