/**
 * Encodes Raft messages as bytes, for transports: one byte for the type, and then the fields. There are three
 * kinds of encoding:
 *
 * - Messages that are sent for each command or read are encoded by hand, for speed. No Schema checks them, so
 *   the decoder must check the range of each value itself. `bodyBytes`, `write` and `decodeBody` must agree
 *   on their fields. The decoder reads fields inside object literals, so the order of those properties
 *   matters.
 * - The _rare_ messages, such as votes, share one type code, and are encoded from their Schemas.
 * - A chunk of a snapshot has its data as plain bytes, followed by its other fields, which are encoded from a
 *   Schema.
 *
 * Log entries are not encoded here, because the log already keeps them as _blocks_ of encoded entries. A
 * block is copied into the message, and the receiver's block is a view of its receive buffer.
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
import { MalformedMessage, naturalBytes, Reader, uint32Bytes, Writer } from "./MessageBytes.ts"

/** The first byte of a message. Every key but `Rare` is the tag of a message. A code is never reused. */
const typeCodes = {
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

/**
 * The most bytes that are decoded with a Schema. A decoded value can take up a hundred times as much memory
 * as its encoding, so without a limit, one message could exhaust the memory.
 */
const maxSchemaBytes = 1024 * 1024

/**
 * A codec for the last part of a message, in Effect's `SchemaBinary` format, which skips unknown fields.
 * `decode` consumes all that is left in the reader. `name` is for error messages.
 */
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
      // The Schema's message may quote the peer's data. Keep it short and printable, because it will be
      // logged.
      const problem = decoded.failure.message.replace(/[^\x21-\x7e]+/g, " ").slice(0, 500)
      throw new MalformedMessage({ detail: `an invalid ${name}: ${problem}` })
    }
  }
}

const rareCodec = schemaCodec(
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
 * The fields of a snapshot's chunk other than its data. The data precedes them in the message as plain bytes,
 * so that the receiver does not have to copy it.
 */
const chunkFieldsCodec = schemaCodec(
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

/** The size of a message without its type code. The counts of natural numbers include the term. */
const bodyBytes = (message: RaftMessage): number => {
  switch (message._tag) {
    case "AppendEntries": {
      // The two uint32s are the clock skew and the number of blocks.
      let bytes = 5 * naturalBytes + 2 * uint32Bytes + configurationBytes(message)
      for (const block of message.blocks) bytes += uint32Bytes + block.bytes.byteLength
      return bytes
    }
    case "CommitNotice":
    case "ReadIndex":
      return 2 * naturalBytes
    case "AppendEntriesAccepted":
      // The single byte is `isFull`.
      return 5 * naturalBytes + 1
    case "ReadIndexReply":
      return 3 * naturalBytes
    case "AppendEntriesRejected":
      return 5 * naturalBytes
    case "ForwardProposal":
      return naturalBytes + ForwardingCodec.proposalBytes(message)
    case "ForwardReply":
      return naturalBytes + ForwardingCodec.replyBytes(message)
    case "InstallSnapshot":
      return uint32Bytes + message.data.byteLength + chunkFieldsCodec.encode(message).byteLength
    default:
      return rareCodec.encode(message).byteLength
  }
}

interface WithConfiguration {
  readonly configuration?: Configuration
}

/** One byte says whether there is a configuration. If so, its index and its encoded membership follow. */
const configurationBytes = ({ configuration }: WithConfiguration): number =>
  configuration === undefined
    ? 1
    : 1 + naturalBytes + uint32Bytes + Membership.toPayload(configuration.membership).byteLength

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
  // A typed array silently ignores single bytes that are written beyond its end, so we have to check.
  if (writer.offset > target.byteLength)
    throw new RangeError(`the target has no space for the ${message._tag} message`)
  return target
}

const write = (writer: Writer, message: RaftMessage): void => {
  if (!hasOwnTypeCode(message)) {
    writer.byte(typeCodes.Rare)
    return writer.raw(rareCodec.encode(message))
  }
  writer.byte(typeCodes[message._tag])
  if (message._tag === "InstallSnapshot") {
    writer.bytestring(message.data)
    return writer.raw(chunkFieldsCodec.encode(message))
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

const hasOwnTypeCode = (
  message: RaftMessage
): message is Extract<RaftMessage, { _tag: keyof typeof typeCodes }> => message._tag in typeCodes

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
export const holdsViews = (message: RaftMessage): boolean => {
  if (message._tag === "AppendEntries") return message.blocks.length > 0
  return (
    message._tag === "ForwardProposal" ||
    message._tag === "ForwardReply" ||
    message._tag === "InstallSnapshot" ||
    message._tag === "ApplicationMessage"
  )
}

const decodeBody = (reader: Reader): RaftMessage => {
  const type = reader.byte()
  switch (type) {
    case typeCodes.AppendEntries:
      return decodeAppendEntries(reader)
    case typeCodes.CommitNotice:
      return { _tag: "CommitNotice", term: reader.term(), leaderCommit: reader.logIndex() }
    case typeCodes.AppendEntriesAccepted:
      return {
        _tag: "AppendEntriesAccepted",
        term: reader.term(),
        matchIndex: reader.logIndex(),
        appliedIndex: reader.logIndex(),
        isFull: reader.flag(),
        wallMillis: reader.natural(),
        round: reader.natural()
      }
    case typeCodes.AppendEntriesRejected:
      return {
        _tag: "AppendEntriesRejected",
        term: reader.term(),
        prevLogIndex: reader.logIndex(),
        conflictTerm: reader.term(),
        conflictIndex: reader.logIndex(),
        round: reader.natural()
      }
    case typeCodes.ReadIndex:
      return { _tag: "ReadIndex", term: reader.term(), requestId: reader.natural() }
    case typeCodes.ReadIndexReply:
      return {
        _tag: "ReadIndexReply",
        term: reader.term(),
        requestId: reader.natural(),
        readIndex: reader.logIndex()
      }
    case typeCodes.ForwardProposal:
      return { _tag: "ForwardProposal", term: reader.term(), ...ForwardingCodec.decodeProposal(reader) }
    case typeCodes.ForwardReply:
      return { _tag: "ForwardReply", term: reader.term(), ...ForwardingCodec.decodeReply(reader) }
    case typeCodes.InstallSnapshot: {
      const data = reader.bytestring()
      return { ...chunkFieldsCodec.decode(reader), data }
    }
    case typeCodes.Rare:
      return rareCodec.decode(reader)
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
  // The skew may be negative. `| 0` reads the same 32 bits as a signed number.
  const clockSkewSeconds = reader.uint32() | 0
  const optionalConfiguration = decodeConfiguration(reader)
  // The blocks are consecutive, and the first begins after `prevLogIndex`.
  let nextIndex = LogIndex.plus(prevLogIndex, 1)
  const blocks: Array<LogEntry.EntryBlock> = []
  const blockCount = reader.uint32()
  for (let i = 0; i < blockCount; i++) {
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
    ...optionalConfiguration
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
