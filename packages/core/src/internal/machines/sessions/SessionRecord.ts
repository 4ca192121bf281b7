/**
 * The payload of `Session` entries (thesis, section 6.3): opens a session, applies a client's command once,
 * keeps a session alive, or closes it. `model/Envelope.ts` has its bytes.
 */
import * as Bytes from "effect/Bytes"
import * as Schema from "effect/Schema"
import { ByteSlab } from "../../util/ByteSlab.ts"
import * as Envelope from "../model/Envelope.ts"
import { LogIndex } from "../../raft/model/LogIndex.ts"
import { CommandFailed } from "../../../RaftError.ts"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import type { MachineConfig } from "../model/MachineConfig.ts"
import type { Close, KeepAlive, Open, SessionCommand } from "../model/SessionHeader.ts"
import { SessionId, SessionLimits } from "../model/SessionId.ts"
import { Term } from "../../raft/model/Term.ts"
import { Kind } from "../model/EntryKinds.ts"

export interface Command extends SessionCommand {
  /** The encoded command, with its caller and its key. */
  readonly command: Uint8Array
}

export type SessionRecord = Open | Command | KeepAlive | Close

/** What a client proposes. The node that receives an `Open` adds its own limits. */
export type Request = Pick<Open, "_tag"> | Command | KeepAlive | Close

/** The record that opens a session with the limits of this node. They are part of the log from then on. */
export const makeOpen = (config: MachineConfig): Open => ({
  _tag: "Open",
  limits: {
    timeoutMillis: config.sessionTimeoutMillis,
    maxReplies: config.maxSessionReplies,
    maxReplyBytes: config.maxSessionReplyBytes
  },
  maxSessions: config.maxSessions
})

/** Like `makeOpen`, for a remote client. The last eighth of the table is reserved for the nodes' sessions. */
export const makeClientOpen = (config: MachineConfig): Open => ({
  ...makeOpen(config),
  maxSessions: Math.ceil((7 / 8) * config.maxSessions)
})

/** Encodes the payload of an entry. */
export const encode = (record: SessionRecord): Uint8Array =>
  Envelope.encode({ session: record, body: record._tag === "Command" ? record.command : new Uint8Array() })

/** Decodes a payload. The command is a view of it. Throws if it is invalid. */
export const decode = (payload: Uint8Array): SessionRecord => {
  const { session } = Envelope.parseRecord(payload)
  return session._tag === "Command"
    ? { ...session, command: Envelope.findCommand({ kind: Kind.Session, payload })! }
    : session
}

/** Answers are short-lived: a connection keeps a copy. */
const slab = new ByteSlab()

/** The limit that was reached, by its name in `MachineConfig`. */
const SessionBound = Schema.Literals(["maxSessions", "maxSessionReplies", "maxSessionReplyBytes"])

/** The answer of the session table to a `Session` entry. It is the same on every node. */
export const SessionAnswer = Schema.TaggedUnion({
  Opened: { session: SessionId, limits: SessionLimits },
  /**
   * The encoded reply, and where the command was applied. `isRepeated`: it was applied by an earlier entry.
   */
  Applied: { index: LogIndex, term: Term, reply: Schema.Uint8Array, isRepeated: Schema.Boolean },
  /**
   * The state machine threw on the command, or applied it and its reply does not match the schema
   * (`reason.isApplied`). `isRepeated`: that happened at an earlier entry.
   */
  Failed: { reason: CommandFailed, isRepeated: Schema.Boolean },
  /** The session was kept alive or closed. */
  Done: {},
  /** Not applied: the session was closed, has expired, or never existed. */
  Expired: {},
  /** Not applied: the entry is from a different term than the command's token. */
  StaleToken: { term: Term },
  /** Not applied by this entry: the client has already acknowledged the commands below this number. */
  Acknowledged: { acknowledgedBelow: Schema.Natural },
  /** Not applied: there is no space for the reply, or for another session. */
  Full: { bound: SessionBound, limit: Schema.Natural }
})
export type SessionAnswer = typeof SessionAnswer.Type

const schemaCodec = BinaryCodec.fromSchema(SessionAnswer)

const answerCodes = { other: 0, applied: 1, repeated: 2 } as const
const appliedHeadBytes = 1 + 2 * 8

/**
 * Encodes an answer, for a node that has forwarded the entry, or for a remote client. Nearly every answer is
 * `Applied`, so that has a fixed layout. A decoded reply is a view of the bytes.
 *
 * | first byte                               | then                                    |
 * | ---------------------------------------- | --------------------------------------- |
 * | 0                                        | any other answer, encoded by its Schema |
 * | 1 applied, 2 applied by an earlier entry | index and term (float64), and the reply |
 */
export const answerCodec: BinaryCodec.BinaryCodec<SessionAnswer> = {
  encode: (answer) => {
    if (answer._tag !== "Applied")
      return Bytes.concat([Uint8Array.of(answerCodes.other), schemaCodec.encode(answer)])
    const bytes = slab.take(appliedHeadBytes + answer.reply.byteLength)
    const view = Envelope.viewOf(bytes)
    bytes[0] = answer.isRepeated ? answerCodes.repeated : answerCodes.applied
    view.setFloat64(1, answer.index, true)
    view.setFloat64(9, answer.term, true)
    bytes.set(answer.reply, appliedHeadBytes)
    return bytes
  },
  decode: (bytes) => {
    const code = bytes[0]
    if (code === answerCodes.other) return schemaCodec.decode(bytes.subarray(1))
    if (
      (code !== answerCodes.applied && code !== answerCodes.repeated) ||
      bytes.byteLength < appliedHeadBytes
    )
      throw new Error(`Cannot decode a session's answer of ${bytes.byteLength} bytes with the code ${code}`)
    const view = Envelope.viewOf(bytes)
    return {
      _tag: "Applied",
      index: view.getFloat64(1, true) as LogIndex,
      term: view.getFloat64(9, true) as Term,
      reply: bytes.subarray(appliedHeadBytes),
      isRepeated: code === answerCodes.repeated
    }
  }
}
