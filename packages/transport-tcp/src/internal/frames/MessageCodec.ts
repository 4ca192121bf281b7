/**
 * Encodes Raft messages as frames.
 *
 * Messages that are sent for each command or read are encoded by hand, without their Schemas, so the range of a value
 * needs a check in the decoder. The others, such as votes and snapshots, are encoded from their Schemas.
 *
 * Entries are not encoded here: the leader has already encoded their blocks. A block is copied into the frame, and the
 * receiver's block is a view of its receive buffer.
 */
import * as LogEntry from "@effect-raft/core/internal/model/LogEntry"
import * as LogIndex from "@effect-raft/core/internal/model/LogIndex"
import * as Membership from "@effect-raft/core/internal/model/Membership"
import type { Configuration } from "@effect-raft/core/internal/model/Membership"
import * as Message from "@effect-raft/core/internal/model/RaftMessage"
import type { RaftMessage } from "@effect-raft/core/internal/model/RaftMessage"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as ForwardingCodec from "./ForwardingCodec.ts"
import { type FrameReader, MalformedFrame } from "./FrameReader.ts"
import { frameHeaderBytes, type FrameWriter } from "./FrameWriter.ts"
import * as SchemaFrame from "./SchemaFrame.ts"

/** The frame types of messages. A number is never reused. */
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

const rare = SchemaFrame.body(
  "message",
  Schema.Union([
    Message.PreVote,
    Message.PreVoteReply,
    Message.RequestVote,
    Message.RequestVoteReply,
    Message.StaleTerm,
    Message.TimeoutNow,
    Message.InstallSnapshotReply,
    Message.StateDigest
  ])
)

/** The data comes before it in the frame, so that the receiver need not copy it. */
const snapshotHeader = SchemaFrame.body(
  "piece of a snapshot",
  Message.InstallSnapshot.mapFields(Struct.omit(["data"]))
)

// --- sizes --------------------------------------------------------------------------------------------

/** The encoded size of `message`, with the header of its frame. */
export const encodedBytes = (message: RaftMessage): number => frameHeaderBytes + bodyBytes(message)

/** The size without the frame's header: 8 bytes for each number, including the term, and 4 for a length or a count. */
const bodyBytes = (message: RaftMessage): number => {
  switch (message._tag) {
    case "AppendEntries": {
      let bytes = 44 + configurationBytes(message)
      for (const block of message.blocks) bytes += 4 + block.bytes.byteLength
      return bytes
    }
    case "CommitNotice":
    case "ReadIndex":
      return 16
    case "AppendEntriesAccepted":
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

/** Appends `message` to `writer` as one frame. */
export const encode = (writer: FrameWriter, message: RaftMessage, channel = 0): void => {
  const bytes = bodyBytes(message)
  if (!hasOwnType(message)) {
    writer.begin(types.Rare, bytes, channel)
    return writer.raw(rare.encode(message))
  }
  writer.begin(types[message._tag], bytes, channel)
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
      encodeConfiguration(writer, message)
      writer.uint32(message.blocks.length)
      for (const block of message.blocks) writer.bytestring(block.bytes)
      return
    case "CommitNotice":
      return writer.natural(message.leaderCommit)
    case "AppendEntriesAccepted":
      writer.natural(message.matchIndex)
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

const encodeConfiguration = (writer: FrameWriter, { configuration }: WithConfiguration): void => {
  writer.byte(configuration === undefined ? 0 : 1)
  if (configuration === undefined) return
  writer.natural(configuration.index)
  writer.bytestring(Membership.toPayload(configuration.membership))
}

// --- decoding -----------------------------------------------------------------------------------------

/** Reads the current frame of `reader` to its end. Returns a `MalformedFrame` instead of throwing it. */
export const decode = (reader: FrameReader): RaftMessage | MalformedFrame => {
  try {
    const message = decodeBody(reader)
    reader.finish()
    return message
  } catch (error) {
    if (error instanceof MalformedFrame) return error
    throw error
  }
}

/** Whether a message holds views of the buffer that it was read from. */
export const holdsViews = (message: RaftMessage): boolean =>
  message._tag === "AppendEntries"
    ? message.blocks.length > 0
    : message._tag === "ForwardProposal" ||
      message._tag === "ForwardReply" ||
      message._tag === "InstallSnapshot"

const decodeBody = (reader: FrameReader): RaftMessage => {
  switch (reader.type) {
    case types.AppendEntries:
      return decodeAppendEntries(reader)
    case types.CommitNotice:
      return { _tag: "CommitNotice", term: reader.term(), leaderCommit: reader.logIndex() }
    case types.AppendEntriesAccepted:
      return {
        _tag: "AppendEntriesAccepted",
        term: reader.term(),
        matchIndex: reader.logIndex(),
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
      throw new MalformedFrame({ detail: `a frame of unknown type ${reader.type}` })
  }
}

const decodeAppendEntries = (reader: FrameReader): RaftMessage => {
  const term = reader.term()
  const prevLogIndex = reader.logIndex()
  const prevLogTerm = reader.term()
  const leaderCommit = reader.logIndex()
  const round = reader.natural()
  const attached = decodeConfiguration(reader)
  let nextIndex = LogIndex.plus(prevLogIndex, 1)
  const blocks = reader.list(reader.uint32(), 4, () => {
    const block = LogEntry.decodeBlock(reader.bytestring(), nextIndex)
    if (block instanceof LogEntry.MalformedBlock) throw new MalformedFrame({ detail: block.message })
    nextIndex = LogIndex.plus(nextIndex, LogEntry.count(block))
    if (!Number.isSafeInteger(nextIndex))
      throw new MalformedFrame({ detail: "entries beyond the last index" })
    return block
  })
  return { _tag: "AppendEntries", term, prevLogIndex, prevLogTerm, blocks, leaderCommit, round, ...attached }
}

const decodeConfiguration = (reader: FrameReader): WithConfiguration => {
  if (!reader.flag()) return {}
  const index = reader.logIndex()
  const payload = reader.bytestring()
  try {
    return { configuration: { index, membership: Membership.fromPayload(payload) } }
  } catch {
    throw new MalformedFrame({ detail: "a configuration that cannot be read" })
  }
}
