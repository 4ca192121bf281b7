/**
 * The messages of the session protocol (Raft thesis, section 6.3), and their encodings.
 *
 * A _record_ is the payload of a `Session` entry. It opens a session, carries a command that must be applied
 * only once, keeps a session alive, or closes it. Its byte layout is defined in `model/Envelope.ts`. A
 * client's `Session` sends records, and the replicated `SessionTable` responds to each with a
 * {@link SessionAnswer}.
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

/**
 * A record as a client sends it. An `Open` has no limits yet, because the node that receives it adds them
 * from its own configuration.
 */
export type Request = Pick<Open, "_tag"> | Command | KeepAlive | Close

/**
 * The record that opens a session with the limits of this node. The limits thereby become part of the log, so
 * nodes with different configurations still apply the same ones.
 */
export const makeOpen = (config: MachineConfig): Open => ({
  _tag: "Open",
  limits: {
    timeoutMillis: config.sessionTimeoutMillis,
    maxReplies: config.maxSessionReplies,
    maxReplyBytes: config.maxSessionReplyBytes
  },
  maxSessions: config.maxSessions
})

/**
 * Like `makeOpen`, but for a remote client. The last eighth of the session table is reserved for the nodes'
 * own sessions, so that clients cannot lock the nodes out.
 */
export const makeClientOpen = (config: MachineConfig): Open => ({
  ...makeOpen(config),
  maxSessions: Math.ceil((7 / 8) * config.maxSessions)
})

/** Encodes the payload of an entry. */
export const encode = (record: SessionRecord): Uint8Array =>
  Envelope.encode({ session: record, body: record._tag === "Command" ? record.command : new Uint8Array() })

/**
 * Decodes the payload of an entry, and throws if it is invalid. The `command` of the result shares its memory
 * with `payload`.
 */
export const decode = (payload: Uint8Array): SessionRecord => {
  const { session } = Envelope.parseRecord(payload)
  return session._tag === "Command"
    ? { ...session, command: Envelope.findCommand({ kind: Kind.Session, payload })! }
    : session
}

/**
 * Allocates encoded answers as slices of a larger buffer. A slice keeps the whole buffer in memory, but
 * answers are short-lived, because a connection copies them.
 */
const slab = new ByteSlab()

/** The limit that was reached, by its name in `MachineConfig`. */
const SessionBound = Schema.Literals(["maxSessions", "maxSessionReplies", "maxSessionReplyBytes"])

/** The answer of the session table to a `Session` entry. It is the same on every node. */
export const SessionAnswer = Schema.TaggedUnion({
  Opened: { session: SessionId, limits: SessionLimits },
  /**
   * The command's encoded reply, and the index and term at which it was applied. `isRepeated` means that this
   * entry is a duplicate, and an earlier one has applied the command.
   */
  Applied: { index: LogIndex, term: Term, reply: Schema.Uint8Array, isRepeated: Schema.Boolean },
  /**
   * The state machine has thrown on the command. Or, if `reason.isApplied`, it has applied the command, but
   * the reply does not match its Schema or was too large to be kept for a retry. `isRepeated` means that this
   * happened at an earlier entry.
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

/** The first byte of an encoded answer. */
const answerCodes = { other: 0, applied: 1, repeated: 2 } as const

// The offsets in an encoded `Applied` answer.
const indexOffset = 1
const termOffset = indexOffset + 8
const replyOffset = termOffset + 8

/**
 * The encoding in which an answer is sent to a remote client, or to the node that has forwarded the entry.
 * Nearly every answer is `Applied`, so that one has a fixed layout and skips the Schema. A decoded `reply`
 * shares its memory with the encoded bytes.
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
    const bytes = slab.take(replyOffset + answer.reply.byteLength)
    const view = Envelope.viewOf(bytes)
    bytes[0] = answer.isRepeated ? answerCodes.repeated : answerCodes.applied
    view.setFloat64(indexOffset, answer.index, true)
    view.setFloat64(termOffset, answer.term, true)
    bytes.set(answer.reply, replyOffset)
    return bytes
  },
  decode: (bytes) => {
    const code = bytes[0]
    if (code === answerCodes.other) return schemaCodec.decode(bytes.subarray(1))
    const isApplied = code === answerCodes.applied || code === answerCodes.repeated
    if (!isApplied || bytes.byteLength < replyOffset)
      throw new Error(`Cannot decode a session's answer of ${bytes.byteLength} bytes with the code ${code}`)
    const view = Envelope.viewOf(bytes)
    return {
      _tag: "Applied",
      index: view.getFloat64(indexOffset, true) as LogIndex,
      term: view.getFloat64(termOffset, true) as Term,
      reply: bytes.subarray(replyOffset),
      isRepeated: code === answerCodes.repeated
    }
  }
}
