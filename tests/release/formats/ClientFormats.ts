/**
 * An example of each message between a native client and a node, together with its codec. That includes the
 * messages that travel inside others: those of sessions, and those of _query sets_, which are groups of live
 * queries whose answers change together.
 *
 * `record.ts` encodes the examples into a release's `clients.json`. `codecs.process.test.ts` then decodes the
 * recorded bytes with today's codecs, and encodes them again. It finds each codec by its name in `formats`,
 * so don't rename or remove an example that a release has recorded.
 */
import * as RemoteQuerySet from "@effect-raft/core/internal/machines/live/RemoteQuerySet"
import * as RemoteStreams from "@effect-raft/core/internal/machines/live/RemoteStreams"
import type { SetChange } from "@effect-raft/core/internal/machines/model/QuerySet"
import type { ClientAnswer, ClientRequest } from "@effect-raft/core/unstable"
import { AccessDenied, CommandFailed, NoLeader, NotLeader, OutcomeUnknown } from "@effect-raft/core/RaftError"
import { ClusterId } from "@effect-raft/core/internal/raft/model/ClusterIdentity"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as SessionRecord from "@effect-raft/core/internal/machines/sessions/SessionRecord"
import * as ClientFrame from "@effect-raft/transport-tcp/internal/clients/ClientFrame"
import * as ClientHandshake from "@effect-raft/transport-tcp/internal/clients/ClientHandshake"
import { FrameReader } from "@effect-raft/transport-tcp/internal/frames/FrameReader"
import { clientProtocol } from "@effect-raft/transport-tcp/internal/frames/Preamble"
import { emptyFormat, frameFormat, preambleFormat, refusalFormat, bytesWrittenBy } from "./PeerFormats.ts"
import { type Format, format } from "./Recorded.ts"

// The values in the examples are arbitrary. `bytes` stands for any encoded command, query or reply.
const bytes = Uint8Array.of(0, 1, 2, 254, 255)
const session = { index: LogIndex.make(5), term: Term.make(3) }
const limits = { timeoutMillis: 60_000, maxReplies: 1024, maxReplyBytes: 1_048_576 }
const traceParent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
const cluster = {
  clusterName: ClusterName.make("shop"),
  clusterId: ClusterId.make("00112233445566778899aabbccddeeff"),
  groupId: defaultGroup,
  machineName: "effect-raft/kv/KvMachine"
}

/** Far more than any example needs. */
const maxFrameBytes = 1024 * 1024

/**
 * The format of a frame that carries one request or answer. Within a frame, each of those is an _item_, which
 * consists of the request's id, a kind and bytes. `toItem` and `fromItem` convert between the two forms.
 */
const singleItemFrame = <A>(
  example: A,
  frameType: number,
  toItem: (value: A) => ClientFrame.FrameItem,
  fromItem: (id: number, kind: number, bytes: Uint8Array) => A
): Format =>
  format(example, {
    encode: (value) => bytesWrittenBy((writer) => ClientFrame.encode(writer, frameType, [toItem(value)])),
    decode: (encoded) => {
      const reader = new FrameReader(maxFrameBytes)
      reader.feed(encoded)
      const found: Array<A> = []
      if (reader.next()) ClientFrame.decode(reader, (...parts) => found.push(fromItem(...parts)))
      if (found.length !== 1) throw new Error(`the frame has ${found.length} items`)
      return found[0]!
    }
  })

const requestFormat = (example: ClientRequest): Format =>
  singleItemFrame(example, ClientFrame.frameTypes.Requests, ClientFrame.requestToItem, ClientFrame.toRequest)

const answerFormat = (example: ClientAnswer): Format =>
  singleItemFrame(example, ClientFrame.frameTypes.Answers, ClientFrame.answerToItem, ClientFrame.toAnswer)

/**
 * Examples of a union, by name. The compiler demands one under each tag, so a new kind of message cannot be
 * forgotten. Variants of a message may be added under any other name.
 */
type Examples<A extends { readonly _tag: string }> = Readonly<Record<A["_tag"], A>> &
  Readonly<Record<string, A>>

const requests: Examples<ClientRequest> = {
  Propose: { _tag: "Propose", id: 1, command: bytes },
  "Propose with a span": { _tag: "Propose", id: 1, command: bytes, traceParent },
  "Propose that fails fast": { _tag: "Propose", id: 1, command: bytes, failFast: true },
  "Session with a span that fails fast": {
    _tag: "Session",
    id: 5,
    record: bytes,
    failFast: true,
    traceParent
  },
  Query: { _tag: "Query", id: 2, consistency: "linearizable", query: bytes },
  "stale Query": { _tag: "Query", id: 3, consistency: "stale", query: bytes },
  OpenSession: { _tag: "OpenSession", id: 4 },
  Session: { _tag: "Session", id: 5, record: bytes },
  AwaitLeader: { _tag: "AwaitLeader", id: 6, otherThan: NodeId.make("n1") },
  Subscribe: { _tag: "Subscribe", id: 7, creditBytes: 65_536, request: bytes },
  Credit: { _tag: "Credit", id: 7, creditBytes: 32_768 },
  Update: { _tag: "Update", id: 7, request: bytes },
  Cancel: { _tag: "Cancel", id: 7 },
  Abandon: { _tag: "Abandon", id: 7 }
}

const answers: Examples<ClientAnswer> = {
  Done: { _tag: "Done", id: 1, bytes },
  Failed: {
    _tag: "Failed",
    id: 2,
    reason: new NotLeader({ leader: NodeId.make("n2") }),
    leaderAt: "10.0.0.2:7201"
  },
  "Failed with an unknown outcome": {
    _tag: "Failed",
    id: 3,
    reason: new OutcomeUnknown({ detail: "the leader stepped down" }),
    leaderAt: null
  },
  Item: { _tag: "Item", id: 7, bytes },
  End: { _tag: "End", id: 7, reason: new NoLeader({ waitedMillis: 2000 }) }
}

/** What a client sends in a session. */
const sessionRecords: Examples<SessionRecord.SessionRecord> = {
  Open: { _tag: "Open", limits, maxSessions: 10_000 },
  Command: { _tag: "Command", session, sequence: 7, acknowledgedBelow: 5, command: bytes },
  "Command with a token": {
    _tag: "Command",
    session,
    sequence: 7,
    acknowledgedBelow: 5,
    token: 3,
    command: bytes
  },
  KeepAlive: { _tag: "KeepAlive", session, acknowledgedBelow: 5 },
  Close: { _tag: "Close", session }
}

const sessionAnswers: Examples<SessionRecord.SessionAnswer> = {
  Opened: { _tag: "Opened", session, limits },
  Applied: { _tag: "Applied", ...session, reply: bytes, isRepeated: true },
  Failed: {
    _tag: "Failed",
    reason: new CommandFailed({ index: session.index, isApplied: false, detail: "no" }),
    isRepeated: false
  },
  Done: { _tag: "Done" },
  Expired: { _tag: "Expired" },
  StaleToken: { _tag: "StaleToken", term: session.term },
  Acknowledged: { _tag: "Acknowledged", acknowledgedBelow: 5 },
  Full: { _tag: "Full", bound: "maxSessions", limit: 10_000 }
}

/** What a client sends to change its query set. */
const querySetUpdates: Examples<SetChange> = {
  Add: { _tag: "Add", id: 1, query: bytes },
  Remove: { _tag: "Remove", id: 1 },
  WatchKey: { _tag: "WatchKey", key: "order-1" }
}

/** What a node sends about a query set. */
const querySetItems: Examples<ReturnType<typeof RemoteQuerySet.item.decode>> = {
  Part: {
    _tag: "Part",
    answers: [{ id: 1, answer: bytes }],
    failures: [
      { id: 2, reason: new AccessDenied({ kind: "PermissionDenied", detail: "no" }), hasEnded: false }
    ],
    index: 12,
    isSlow: true,
    includedKey: "order-1"
  },
  KeyUnused: { _tag: "KeyUnused", key: "order-1" }
}

/** Makes a format of each example, under a name such as "request Propose", where "request" is the prefix. */
const formatsOf = <A>(
  prefix: string,
  examples: Readonly<Record<string, A>>,
  toFormat: (example: A) => Format
): Readonly<Record<string, Format>> =>
  Object.fromEntries(
    Object.entries(examples).map(([name, example]) => [`${prefix} ${name}`, toFormat(example)])
  )

/** All formats, under the names that they have in `clients.json`. */
export const formats: Readonly<Record<string, Format>> = {
  // The handshake, which the node ends with `Welcome` or `Refuse`.
  preamble: preambleFormat(clientProtocol),
  Hello: frameFormat(cluster, ClientHandshake.Hello),
  Welcome: frameFormat(
    {
      ...cluster,
      machineNames: [cluster.machineName, "app/Shop"],
      nodeId: NodeId.make("n1"),
      maxClientRequests: 8192,
      maxCommandBytes: 1_048_576,
      maxAnswerBytes: 16_777_216,
      leaderAt: "10.0.0.2:7201"
    },
    ClientHandshake.Welcome
  ),
  Refuse: refusalFormat("another cluster", clientProtocol),
  // The frames without a body.
  Ping: emptyFormat(ClientFrame.ping),
  Pong: emptyFormat(ClientFrame.pong),
  Evicted: emptyFormat(ClientFrame.evicted),
  // The frames with requests and answers.
  ...formatsOf("request", requests, requestFormat),
  ...formatsOf("answer", answers, answerFormat),
  // The messages that travel as the bytes of a request or an answer.
  ...formatsOf("session record", sessionRecords, (record) => format(record, SessionRecord)),
  ...formatsOf("session answer", sessionAnswers, (example) => format(example, SessionRecord.answerCodec)),
  "query set request": format({ _tag: "QuerySet", after: 11 }, RemoteStreams.request),
  ...formatsOf("query set update", querySetUpdates, (example) => format(example, RemoteQuerySet.update)),
  ...formatsOf("query set item", querySetItems, (example) => format(example, RemoteQuerySet.item))
}
