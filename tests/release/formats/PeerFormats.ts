/**
 * An example of everything that nodes send to each other over TCP: the frames of the handshake, and a message
 * of each kind. `record.ts` saves their bytes as `peers.json`, and `codecs.process.test.ts` checks that the
 * current code still decodes and encodes those of each release in the same way (see `Recorded.ts`).
 *
 * The examples are only encoded and decoded, and no node receives them. So their values are arbitrary, and
 * need not fit together. `ClientFormats.ts` uses the exported helpers for the protocol of clients.
 */
import { StoreId } from "@effect-raft/core/Identity"
import { NotLeader } from "@effect-raft/core/RaftError"
import * as ClusterIdentity from "@effect-raft/core/internal/raft/model/ClusterIdentity"
import * as LogEntry from "@effect-raft/core/internal/raft/model/LogEntry"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { machineIdOf } from "@effect-raft/core/internal/machines/model/StateDigest"
import * as Membership from "@effect-raft/core/internal/raft/model/Membership"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import type { SnapshotMeta } from "@effect-raft/core/internal/raft/model/Snapshot"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as UpgradeEntry from "@effect-raft/core/internal/machines/model/UpgradeEntry"
import * as ScheduleEntry from "@effect-raft/core/internal/machines/schedule/ScheduleEntry"
import * as SessionRecord from "@effect-raft/core/internal/machines/sessions/SessionRecord"
import { FrameReader, MalformedFrame } from "@effect-raft/transport-tcp/internal/frames/FrameReader"
import { FrameWriter } from "@effect-raft/transport-tcp/internal/frames/FrameWriter"
import * as MessageFrame from "@effect-raft/transport-tcp/internal/frames/MessageFrame"
import * as Preamble from "@effect-raft/transport-tcp/internal/frames/Preamble"
import type { SchemaFrame } from "@effect-raft/transport-tcp/internal/frames/SchemaFrame"
import * as HandshakeFrames from "@effect-raft/transport-tcp/internal/peers/HandshakeFrames"
import * as Option from "effect/Option"
import { type Format, format } from "./Recorded.ts"
import { encodeReason } from "@effect-raft/core/internal/machines/errors/Forwarded"
import { Kind } from "@effect-raft/core/unstable"

/** Far more than any example needs. */
const maxBodyBytes = 1024 * 1024

/**
 * The format of one frame. `encode` returns the whole frame, and `decode` reads its body from a reader.
 */
export const frameFormat = <A>(example: NoInfer<A>, { decode, encode }: SchemaFrame<A>): Format =>
  format(example, {
    encode,
    decode: (bytes) => {
      const reader = new FrameReader(maxBodyBytes)
      reader.feed(bytes)
      if (!reader.next()) throw new Error("the frame is incomplete")
      return decode(reader)
    }
  })

/** Returns the bytes that `write` appends to a new writer. */
export const bytesWrittenBy = (write: (writer: FrameWriter) => void): Uint8Array => {
  const writer = new FrameWriter()
  write(writer)
  return writer.take()
}

/** The format of a frame without a body, which always has these bytes. */
export const emptyFormat = (bytes: Uint8Array): Format =>
  frameFormat(null, { encode: () => bytes, decode: () => null })

/** The format of the frame with which a node refuses a connection, and says why. */
export const refusalFormat = (reason: string, protocol: Preamble.Protocol): Format =>
  frameFormat(reason, {
    encode: (text) => Preamble.encodeRefuse(protocol, text),
    decode: Preamble.decodeRefuse
  })

/**
 * The format of the first bytes of a connection, which name the protocol. Their value is its version.
 */
export const preambleFormat = (protocol: Preamble.Protocol): Format =>
  format(protocol.version, {
    encode: (version) => Preamble.encode({ ...protocol, version }),
    decode: (bytes) => {
      const reader = new FrameReader(0)
      reader.feed(bytes)
      // An incomplete preamble becomes version 0, which matches no recording.
      return Preamble.take(reader, protocol) ?? 0
    }
  })

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const term = Term.make(3)
const logIndex = (index: number) => LogIndex.make(index)

/** A change of members that is under way, so that voters, learners and outgoing voters all occur. */
const membership: Membership.Membership = {
  _tag: "Joint",
  voters: [
    { id: n1, address: "10.0.0.1:7001" },
    { id: n2, address: "10.0.0.2:7001" }
  ],
  learners: [{ id: n3, address: "10.0.0.3:7001", autoPromote: true }],
  outgoing: [{ id: n1, address: "10.0.0.1:7001" }]
}
const configuration = { index: logIndex(7), membership }

const snapshot: SnapshotMeta = {
  id: "n1-40-0f3a9c",
  lastIndex: logIndex(40),
  lastTerm: term,
  lastTimestampMillis: 1_797_850_000_000,
  termStartMillis: 1_797_840_000_000,
  membership,
  machines: [
    { name: "app/Bank", version: 1, signatureHash: 4711, sessionBytes: 12, scheduleBytes: 0 },
    { name: "app/Shop", version: 0, signatureHash: 815, sessionBytes: 0, scheduleBytes: 40 }
  ],
  removed: [{ name: "app/Old", index: logIndex(30) }]
}

/** Stands for any bytes that the transport passes on without reading them. */
const opaqueBytes = Uint8Array.of(0, 1, 2, 254, 255)

const machine = machineIdOf("app/Bank")

/** A block of the log with an entry of each kind, for `AppendEntries`. */
const block = LogEntry.encodeBlock(
  [
    { kind: "NoOp", payload: new Uint8Array(0) },
    { kind: "Command", machine, payload: opaqueBytes },
    { kind: "Configuration", payload: Membership.toPayload(membership) },
    {
      kind: Kind.Session,
      machine,
      payload: SessionRecord.encode({ _tag: "Close", session: { index: logIndex(5), term } })
    },
    { kind: Kind.Upgrade, machine, payload: UpgradeEntry.toPayload(1) },
    { kind: Kind.Upgrade, machine, payload: UpgradeEntry.toPayload(UpgradeEntry.removed) },
    {
      kind: Kind.Schedule,
      machine,
      payload: ScheduleEntry.encode({ _tag: "Fire", id: "mxy3k2-15-0", command: opaqueBytes })
    },
    { kind: Kind.Schedule, machine, payload: ScheduleEntry.encode({ _tag: "Done", id: "mxy3k2-15-1" }) },
    { kind: Kind.Check, payload: new Uint8Array() },
    { kind: Kind.Alarm, machine, payload: Uint8Array.of(1) },
    { kind: Kind.Migration, machine, payload: new TextEncoder().encode('"Retry"') }
  ],
  { firstIndex: logIndex(41), term, timestampMillis: 1_797_850_000_001 }
)

/** One message for each tag, so that a new kind of message does not compile until it has an example. */
type Examples = { readonly [Tag in RaftMessage["_tag"]]: Omit<Extract<RaftMessage, { _tag: Tag }>, "_tag"> }

const traceParent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

const wallMillis = 1_797_850_000_002

const storeId = StoreId.make("0123456789abcdef0123456789abcdef")

const examples: Examples = {
  PreVote: { term, wallMillis, lastLogIndex: logIndex(40), lastLogTerm: term, configuration },
  PreVoteReply: { term, requestedTerm: Term.make(4), granted: true },
  RequestVote: {
    term,
    candidateStoreId: storeId,
    wallMillis,
    lastLogIndex: logIndex(40),
    lastLogTerm: term,
    leadershipTransfer: true
  },
  RequestVoteReply: {
    term,
    candidateStoreId: storeId,
    voterStoreId: StoreId.make("f".repeat(32)),
    granted: false
  },
  AppendEntries: {
    term,
    prevLogIndex: logIndex(40),
    prevLogTerm: term,
    blocks: [block],
    clockSkewSeconds: -3,
    leaderCommit: logIndex(39),
    round: 17,
    configuration
  },
  AppendEntriesAccepted: {
    term,
    wallMillis,
    matchIndex: logIndex(45),
    appliedIndex: logIndex(43),
    isFull: true,
    round: 17
  },
  AppendEntriesRejected: {
    term,
    prevLogIndex: logIndex(40),
    conflictTerm: Term.make(2),
    conflictIndex: logIndex(30),
    round: 17
  },
  CommitNotice: { term, leaderCommit: logIndex(45) },
  StaleTerm: { term },
  TimeoutNow: { term },
  ReadIndex: { term, requestId: 9 },
  ReadIndexReply: { term, requestId: 9, readIndex: logIndex(45) },
  InstallSnapshot: { term, snapshot, sizeBytes: 5, offset: 0, data: opaqueBytes },
  InstallSnapshotReply: { term, snapshotId: snapshot.id, offset: 5, matchIndex: logIndex(40) },
  ForwardProposal: { term, requestId: 9, kind: "Command", machine, payload: opaqueBytes, traceParent },
  ForwardAbandoned: { term, requestId: 9 },
  ForwardQueued: { term, requestId: 9 },
  ForwardReply: {
    term,
    requestId: 9,
    outcome: { _tag: "Applied", reply: opaqueBytes, index: logIndex(46), term }
  },
  Note: { term, text: "{}" },
  ApplicationMessage: { term, payload: opaqueBytes }
}

/** The format of the frame that carries a Raft message. */
const message = (example: RaftMessage): Format =>
  frameFormat<RaftMessage>(example, {
    encode: (value) => bytesWrittenBy((writer) => MessageFrame.encode(writer, value)),
    decode: (reader) => {
      const decoded = MessageFrame.decode(reader)
      if (decoded instanceof MalformedFrame) throw decoded
      return decoded
    }
  })

/**
 * What a node tells a peer about itself when they connect. The handshake carries it as a JSON string.
 */
const introduction: ClusterIdentity.Introduction = {
  storeId,
  runId: 42,
  location: "process 7 on n1",
  machines: [{ name: "app/Bank", signatureHashes: [42, 4711] }],
  cluster: {
    id: ClusterIdentity.ClusterId.make("00112233445566778899aabbccddeeff"),
    isCreated: true,
    membership: { _tag: "Simple", voters: [{ id: n1, address: "10.0.0.1:7001", storeId }], learners: [] }
  },
  bootstrapMembers: [n1, n2, n3],
  restoredFrom: null,
  isPeerMember: true,
  isLeader: true,
  address: "10.0.0.1:7001"
}

/** The fields that `Hello`, `Accept` and `Introduce` share. The introduction is recorded separately. */
const handshakeFields = {
  introduction: "{}",
  attributes: { machineVersion: "0", http: "http://10.0.0.1:7101" }
}

/**
 * The formats by their names in `peers.json`. Earlier recordings use these names, so they must stay.
 */
export const formats: Readonly<Record<string, Format>> = {
  preamble: preambleFormat(Preamble.peerProtocol),
  Hello: frameFormat(
    { ...handshakeFields, clusterName: ClusterName.make("shop"), groupId: defaultGroup, from: n1, to: n2 },
    HandshakeFrames.Hello
  ),
  introduction: format(introduction, {
    encode: (value) => new TextEncoder().encode(ClusterIdentity.encodeIntroduction(value)),
    decode: (json) => Option.getOrThrow(ClusterIdentity.decodeIntroduction(new TextDecoder().decode(json)))
  }),
  Accept: frameFormat(handshakeFields, HandshakeFrames.Accept),
  Refuse: refusalFormat("two nodes have the id n1", Preamble.peerProtocol),
  Introduce: frameFormat(handshakeFields, HandshakeFrames.Introduce),
  KeepAlive: emptyFormat(HandshakeFrames.keepAlive),
  Ping: emptyFormat(HandshakeFrames.ping),
  Pong: emptyFormat(HandshakeFrames.pong),
  ...Object.fromEntries(
    Object.entries(examples).map(([tag, example]) => [tag, message({ _tag: tag, ...example } as RaftMessage)])
  ),
  "ForwardReply with an error": message({
    _tag: "ForwardReply",
    term,
    requestId: 9,
    outcome: { _tag: "Failed", reason: encodeReason(new NotLeader({ leader: n2 })) }
  })
}
