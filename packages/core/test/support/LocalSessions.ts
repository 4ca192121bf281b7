/**
 * Sessions without a cluster: one state machine with its session table in memory. The test sets the log's
 * clock and may make calls fail.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { RaftError } from "../../src/RaftError.ts"
import { LogIndex } from "../../src/internal/raft/model/LogIndex.ts"
import type { SessionLimits } from "../../src/internal/machines/model/SessionId.ts"
import { Term } from "../../src/internal/raft/model/Term.ts"
import { Replicas } from "../../src/internal/machines/replica/Replicas.ts"
import * as Session from "../../src/internal/machines/sessions/Session.ts"
import { toSessionAnswer } from "../../src/internal/machines/replica/Replies.ts"
import * as SessionRecord from "../../src/internal/machines/sessions/SessionRecord.ts"
import { decodeCount, encodeText } from "../../../../tests/support/fixtures/Journal.ts"
import type { Machine } from "../../src/internal/machines/definition/Machine.ts"
import { Kind } from "../../src/internal/machines/model/EntryKinds.ts"

export interface Options {
  readonly limits: SessionLimits
  /** The timestamp of log entries. Default: always 0. */
  readonly nowMillis?: () => number
  /** The error of a call before its command is applied; `undefined` lets it be applied. */
  readonly failBefore?: (record: SessionRecord.SessionRecord) => RaftError | undefined
  /** The error of a call after its command was applied. */
  readonly failAfter?: (record: SessionRecord.SessionRecord) => RaftError | undefined
}

type Attempt = Effect.Effect<SessionRecord.SessionAnswer, RaftError>

export const make = (machine: Machine, { failAfter, failBefore, limits, nowMillis }: Options) => {
  const replicas = new Replicas([machine])
  const replica = replicas.all[0]!
  /** All applied records, in order. */
  const records: Array<SessionRecord.SessionRecord> = []
  const unused = Effect.die(new Error("this channel carries only the records of sessions"))
  const channel: Session.NodeChannel = {
    sendRecord: (request) =>
      Effect.suspend((): Attempt => {
        const record = request._tag === "Open" ? { ...request, limits, maxSessions: 4096 } : request
        const before = failBefore?.(record)
        if (before !== undefined) return Effect.fail(before)
        const reply = replicas.routeEntry({
          index: LogIndex.make(records.push(record)),
          term: Term.make(1),
          kind: Kind.Session,
          machine: machine.id,
          timestampMillis: nowMillis?.() ?? 0,
          payload: SessionRecord.encode(record)
        })
        const after = failAfter?.(record)
        return after === undefined ? Effect.succeed(toSessionAnswer({ reply })) : Effect.fail(after)
      }),
    sendCommand: () => unused,
    query: () => unused,
    subscribe: () => Stream.fromEffect(unused)
  }
  return { channel, view: () => replica.view().state as ReadonlyArray<string>, records }
}

/** Changes what the channel does with the records of one kind. */
export const intercept = <Tag extends SessionRecord.Request["_tag"]>(
  channel: Session.NodeChannel,
  tag: Tag,
  change: (attempt: Attempt, record: Extract<SessionRecord.Request, { readonly _tag: Tag }>) => Attempt
): Session.NodeChannel => ({
  ...channel,
  sendRecord: (record, deadline) => {
    const attempt = channel.sendRecord(record, deadline)
    return record._tag === tag ? change(attempt, record as never) : attempt
  }
})

/** Opens a session whose `append` sends the command of a `Journal`. */
export const openSession = (...args: Parameters<typeof Session.open>) =>
  Effect.map(Session.open(...args), (session) => ({
    ...session,
    append: (text: string) =>
      Effect.map(session.sendExactlyOnce(encodeText(text)), ({ reply }) => decodeCount(reply))
  }))

/**
 * Wraps the channel in a session, and returns the function that sends the command of a `Journal` through it.
 */
export const makeProposer = (...args: Parameters<typeof Session.make>) =>
  Effect.map(
    Session.make(...args),
    (channel) => (text: string) => Effect.map(channel.sendCommand(encodeText(text)), decodeCount)
  )
