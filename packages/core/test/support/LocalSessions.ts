/**
 * Lets a test use real sessions without a cluster. A session sends _records_ (`Open`, `Command`, `KeepAlive`
 * and `Close`) over a channel. The channel here turns each record into a log entry, and applies it at once to
 * one real state machine and its session table. The test sets the entries' timestamps, and may make calls
 * fail.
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
  /** The limits of each session. In a cluster, they come from the node's configuration. */
  readonly limits: SessionLimits
  /** The timestamp of log entries. Default: always 0. */
  readonly nowMillis?: () => number
  /** Return an error to fail a call without applying its record, as if the request was lost. */
  readonly failBefore?: (record: SessionRecord.SessionRecord) => RaftError | undefined
  /** Return an error to fail a call whose record has been applied, as if the reply was lost. */
  readonly failAfter?: (record: SessionRecord.SessionRecord) => RaftError | undefined
}

/** One attempt to send a record and get its answer. */
type Attempt = Effect.Effect<SessionRecord.SessionAnswer, RaftError>

/** High enough that no test is refused a session. */
const maxSessions = 4096

/**
 * Returns the `channel` on which to open sessions, the `records` that have been applied, and `view`, which
 * reads the current state. `view` assumes that the state is a list of texts, like that of `Journal`.
 */
export const make = (machine: Machine, { failAfter, failBefore, limits, nowMillis }: Options) => {
  const replicas = new Replicas([machine])
  const replica = replicas.all[0]!
  /** All applied records, in order. */
  const records: Array<SessionRecord.SessionRecord> = []
  const unused = Effect.die(new Error("this channel carries only the records of sessions"))
  const channel: Session.NodeChannel = {
    sendRecord: (request) =>
      Effect.suspend((): Attempt => {
        // Like a node, add the limits to a request that opens a session.
        const record = request._tag === "Open" ? { ...request, limits, maxSessions } : request
        const errorBefore = failBefore?.(record)
        if (errorBefore !== undefined) return Effect.fail(errorBefore)
        records.push(record)
        const reply = replicas.routeEntry({
          index: LogIndex.make(records.length),
          term: Term.make(1),
          kind: Kind.Session,
          machine: machine.id,
          timestampMillis: nowMillis?.() ?? 0,
          payload: SessionRecord.encode(record)
        })
        const errorAfter = failAfter?.(record)
        if (errorAfter !== undefined) return Effect.fail(errorAfter)
        return Effect.succeed(toSessionAnswer({ reply }))
      }),
    sendCommand: () => unused,
    query: () => unused,
    subscribe: () => Stream.fromEffect(unused)
  }
  return { channel, view: () => replica.view().state as ReadonlyArray<string>, records }
}

/**
 * Returns a channel that treats the records with this tag differently. `change` gets the attempt that would
 * send the record, which it may delay, repeat or replace.
 */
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

/**
 * Opens one session, and adds the method `append`. That sends the command `Append` of a `Journal` exactly
 * once, and returns the number of texts before it.
 */
export const openSession = (...args: Parameters<typeof Session.open>) =>
  Effect.map(Session.open(...args), (session) => ({
    ...session,
    append: (text: string) =>
      Effect.map(session.sendExactlyOnce(encodeText(text)), ({ reply }) => decodeCount(reply))
  }))

/**
 * Returns a function like the `append` of `openSession`. But it uses `Session.make`, which opens a session
 * with the first command, and replaces the session when it has expired.
 */
export const makeProposer = (...args: Parameters<typeof Session.make>) =>
  Effect.map(
    Session.make(...args),
    (channel) => (text: string) => Effect.map(channel.sendCommand(encodeText(text)), decodeCount)
  )
