/**
 * Encodes Raft messages: one byte for the type, and then the fields.
 *
 * Messages that are sent for each command or read are encoded by hand, without their Schemas, so the decoder
 * must check the range of each value itself. The others, such as votes and snapshots, are encoded from their
 * Schemas.
 *
 * Entries are not encoded here: the leader has already encoded their blocks. A block is copied into the
 * message, and the receiver's block is a view of its receive buffer.
 */
import * as LogEntry from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import * as Membership from "../model/Membership.ts"
import type { Configuration } from "../model/Membership.ts"
import * as Message from "../model/RaftMessage.ts"
import type { RaftMessage } from "../model/RaftMessage.ts"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as ForwardingCodec from "./ForwardingCodec.ts"
import { MalformedMessage, Reader, Writer } from "./MessageBytes.ts"

/** The message type codes. A code is never reused. */
const types = {
  Rare: 1,
  AppendEntries: 5,
  AppendEntriesAccepted: 6,
  AppendEntriesRejected: 7,
  ReadIndex: 8,
  ReadIndexReply: 9,
  ForwardProposal: 10,
  ForwardReply: 11,
  InstallSnapshot: 12,
  CommitNotice: 16
} as const

/** A decoded value can take up a hundred times as much memory as its encoding. */
const maxSchemaBytes = 1024 * 1024

/** Encodes the rest of a message in Effect's `SchemaBinary` format, which skips unknown fields. */
const schemaCodec = <A>(name: string, schema: Schema.Codec<A, unknown>) => {
  const codec = SchemaBinary.toCodec(schema)
  const decode = Schema.decodeUnknownResult(codec)
  return {
    encode: Schema.encodeSync(codec),
    decode: (reader: Reader): A => {
      const bytes = reader.remaining()
      if (bytes > maxSchemaBytes)
        throw new MalformedMessage({
          detail: `a ${name} of ${bytes} bytes; at most ${maxSchemaBytes} are accepted`
        })
      const decoded = decode(reader.raw(bytes))
      if (Result.isSuccess(decoded)) return decoded.success
      const problem = decoded.failure.message.replace(/[^\x21-\x7e]+/g, " ").slice(0, 500)
      throw new MalformedMessage({ detail: `an invalid ${name}: ${problem}` })
    }
  }
}

const rare = schemaCodec(
  "message",
  Schema.Union([
    Message.PreVote,
    Message.PreVoteReply,
    Message.RequestVote,
    Message.RequestVoteReply,
    Message.StaleTerm,
    Message.TimeoutNow,
    Message.InstallSnapshotReply,
    Message.ApplicationMessage,
    Message.ForwardAbandoned,
    Message.ForwardQueued,
    Message.Note
  ])
)

/**
 * The chunk's data precedes this header in the message, so that the receiver does not have to copy the data.
 */
const snapshotHeader = schemaCodec(
  "chunk of a snapshot",
  Message.InstallSnapshot.mapFields(Struct.omit(["data"]))
)

// --- sizes --------------------------------------------------------------------------------------------

/**
 * The size of an encoded message in bytes.
 *
 * @since 0.1.0
 * @category encoding
 */
export const encodedBytes = (message: RaftMessage): number => 1 + bodyBytes(message)

/**
 * The size without the type: 8 bytes for each number, including the term, and 4 for a length, a count or a
 * skew.
 */
const bodyBytes = (message: RaftMessage): number => {
  switch (message._tag) {
    case "AppendEntries": {
      let bytes = 48 + configurationBytes(message)
      for (const block of message.blocks) bytes += 4 + block.bytes.byteLength
      return bytes
    }
    case "CommitNotice":
    case "ReadIndex":
      return 16
    case "AppendEntriesAccepted":
      return 41
    case "ReadIndexReply":
      return 24
    case "AppendEntriesRejected":
      return 40
    case "ForwardProposal":
      return 8 + ForwardingCodec.proposalBytes(message)
    case "ForwardReply":
      return 8 + ForwardingCodec.replyBytes(message)
    case "InstallSnapshot":
      return 4 + message.data.byteLength + snapshotHeader.encode(message).byteLength
    default:
      return rare.encode(message).byteLength
  }
}

interface WithConfiguration {
  readonly configuration?: Configuration
}

const configurationBytes = ({ configuration }: WithConfiguration): number =>
  configuration === undefined ? 1 : 13 + Membership.toPayload(configuration.membership).byteLength

// --- encoding -----------------------------------------------------------------------------------------

/**
 * Encodes a message into a new buffer and returns it. To avoid a copy, pass a `target` such as a send buffer,
 * with space for {@link encodedBytes} bytes at `offset`. Throws a `RangeError` if the message does not fit.
 *
 * **Example**
 *
 * ```ts
 * import { RaftMessage } from "@effect-raft/core"
 *
 * const roundTrip = (message: RaftMessage.RaftMessage): RaftMessage.RaftMessage => {
 *   const decoded = RaftMessage.decode(RaftMessage.encode(message))
 *   if (decoded instanceof RaftMessage.MalformedMessage) throw decoded
 *   return decoded
 * }
 * ```
 *
 * @since 0.1.0
 * @category encoding
 */
export const encode = (
  message: RaftMessage,
  target: Uint8Array = new Uint8Array(encodedBytes(message)),
  offset = 0
): Uint8Array => {
  const writer = new Writer(target, offset)
  write(writer, message)
  // A typed array ignores writes beyond its end.
  if (writer.at > target.byteLength)
    throw new RangeError(`the target has no space for the ${message._tag} message`)
  return target
}

const write = (writer: Writer, message: RaftMessage): void => {
  if (!hasOwnType(message)) {
    writer.byte(types.Rare)
    return writer.raw(rare.encode(message))
  }
  writer.byte(types[message._tag])
  if (message._tag === "InstallSnapshot") {
    writer.bytestring(message.data)
    return writer.raw(snapshotHeader.encode(message))
  }
  writer.natural(message.term)
  switch (message._tag) {
    case "AppendEntries":
      writer.natural(message.prevLogIndex)
      writer.natural(message.prevLogTerm)
      writer.natural(message.leaderCommit)
      writer.natural(message.round)
      writer.uint32(message.clockSkewSeconds)
      encodeConfiguration(writer, message)
      writer.uint32(message.blocks.length)
      for (const block of message.blocks) writer.bytestring(block.bytes)
      return
    case "CommitNotice":
      return writer.natural(message.leaderCommit)
    case "AppendEntriesAccepted":
      writer.natural(message.matchIndex)
      writer.natural(message.appliedIndex)
      writer.byte(message.isFull ? 1 : 0)
      writer.natural(message.wallMillis)
      return writer.natural(message.round)
    case "AppendEntriesRejected":
      writer.natural(message.prevLogIndex)
      writer.natural(message.conflictTerm)
      writer.natural(message.conflictIndex)
      return writer.natural(message.round)
    case "ReadIndex":
      return writer.natural(message.requestId)
    case "ReadIndexReply":
      writer.natural(message.requestId)
      return writer.natural(message.readIndex)
    case "ForwardProposal":
      return ForwardingCodec.encodeProposal(writer, message)
    case "ForwardReply":
      return ForwardingCodec.encodeReply(writer, message)
  }
}

const hasOwnType = (message: RaftMessage): message is Extract<RaftMessage, { _tag: keyof typeof types }> =>
  message._tag in types

const encodeConfiguration = (writer: Writer, { configuration }: WithConfiguration): void => {
  writer.byte(configuration === undefined ? 0 : 1)
  if (configuration === undefined) return
  writer.natural(configuration.index)
  writer.bytestring(Membership.toPayload(configuration.membership))
}

// --- decoding -----------------------------------------------------------------------------------------

/**
 * Decodes the message that fills `bytes`, or the range from `start` to `end`. For invalid input, it returns a
 * `MalformedMessage` instead of throwing. Entries and commands are not copied, so `bytes` must not be
 * overwritten afterwards if {@link holdsViews} is true.
 *
 * @since 0.1.0
 * @category encoding
 */
export const decode = (
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.byteLength
): RaftMessage | MalformedMessage => {
  try {
    const reader = new Reader(bytes, start, end)
    const message = decodeBody(reader)
    return reader.remaining() === 0
      ? message
      : new MalformedMessage({ detail: `${reader.remaining()} unexpected bytes at the end of a message` })
  } catch (error) {
    if (error instanceof MalformedMessage) return error
    throw error
  }
}

/**
 * Whether a message holds views of the buffer that it was read from.
 *
 * @since 0.1.0
 * @category functions
 */
export const holdsViews = (message: RaftMessage): boolean =>
  message._tag === "AppendEntries"
    ? message.blocks.length > 0
    : message._tag === "ForwardProposal" ||
      message._tag === "ForwardReply" ||
      message._tag === "InstallSnapshot" ||
      message._tag === "ApplicationMessage"

const decodeBody = (reader: Reader): RaftMessage => {
  const type = reader.byte()
  switch (type) {
    case types.AppendEntries:
      return decodeAppendEntries(reader)
    case types.CommitNotice:
      return { _tag: "CommitNotice", term: reader.term(), leaderCommit: reader.logIndex() }
    case types.AppendEntriesAccepted:
      return {
        _tag: "AppendEntriesAccepted",
        term: reader.term(),
        matchIndex: reader.logIndex(),
        appliedIndex: reader.logIndex(),
        isFull: reader.flag(),
        wallMillis: reader.natural(),
        round: reader.natural()
      }
    case types.AppendEntriesRejected:
      return {
        _tag: "AppendEntriesRejected",
        term: reader.term(),
        prevLogIndex: reader.logIndex(),
        conflictTerm: reader.term(),
        conflictIndex: reader.logIndex(),
        round: reader.natural()
      }
    case types.ReadIndex:
      return { _tag: "ReadIndex", term: reader.term(), requestId: reader.natural() }
    case types.ReadIndexReply:
      return {
        _tag: "ReadIndexReply",
        term: reader.term(),
        requestId: reader.natural(),
        readIndex: reader.logIndex()
      }
    case types.ForwardProposal:
      return { _tag: "ForwardProposal", term: reader.term(), ...ForwardingCodec.decodeProposal(reader) }
    case types.ForwardReply:
      return { _tag: "ForwardReply", term: reader.term(), ...ForwardingCodec.decodeReply(reader) }
    case types.InstallSnapshot: {
      const data = reader.bytestring()
      return { ...snapshotHeader.decode(reader), data }
    }
    case types.Rare:
      return rare.decode(reader)
    default:
      throw new MalformedMessage({ detail: `a message of unknown type ${type}` })
  }
}

const decodeAppendEntries = (reader: Reader): RaftMessage => {
  const term = reader.term()
  const prevLogIndex = reader.logIndex()
  const prevLogTerm = reader.term()
  const leaderCommit = reader.logIndex()
  const round = reader.natural()
  // The skew is signed.
  const clockSkewSeconds = reader.uint32() | 0
  const attached = decodeConfiguration(reader)
  let nextIndex = LogIndex.plus(prevLogIndex, 1)
  const blocks: Array<LogEntry.EntryBlock> = []
  for (let left = reader.uint32(); left > 0; left--) {
    const block = LogEntry.decodeBlock(reader.bytestring(), nextIndex)
    if (block instanceof LogEntry.MalformedBlock) throw new MalformedMessage({ detail: block.message })
    nextIndex = LogIndex.plus(nextIndex, LogEntry.count(block))
    if (!Number.isSafeInteger(nextIndex))
      throw new MalformedMessage({ detail: "entries beyond the last index" })
    blocks.push(block)
  }
  return {
    _tag: "AppendEntries",
    term,
    prevLogIndex,
    prevLogTerm,
    blocks,
    leaderCommit,
    round,
    clockSkewSeconds,
    ...attached
  }
}

const decodeConfiguration = (reader: Reader): WithConfiguration => {
  if (!reader.flag()) return {}
  const index = reader.logIndex()
  const payload = reader.bytestring()
  try {
    return { configuration: { index, membership: Membership.fromPayload(payload) } }
  } catch {
    throw new MalformedMessage({ detail: "a configuration that cannot be read" })
  }
}
