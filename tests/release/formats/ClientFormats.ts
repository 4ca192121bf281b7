/** The frames between native clients and nodes, and the records of sessions. */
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
import { empty, frame, preamble, refuse, written } from "./PeerFormats.ts"
import { type Format, format } from "./Recorded.ts"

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

/** A frame with one request or answer. */
const item = <A>(
  example: A,
  type: number,
  toItem: (value: A) => ClientFrame.FrameItem,
  ofItem: (id: number, kind: number, bytes: Uint8Array) => A
): Format =>
  format(example, {
    encode: (value) => written((writer) => ClientFrame.encode(writer, type, [toItem(value)])),
    decode: (encoded) => {
      const reader = new FrameReader(1024 * 1024)
      reader.feed(encoded)
      const found: Array<A> = []
      if (reader.next()) ClientFrame.decode(reader, (...parts) => found.push(ofItem(...parts)))
      if (found.length !== 1) throw new Error(`the frame has ${found.length} items`)
      return found[0]!
    }
  })

const request = (example: ClientRequest): Format =>
  item(example, ClientFrame.frameTypes.Requests, ClientFrame.requestToItem, ClientFrame.toRequest)

const answer = (example: ClientAnswer): Format =>
  item(example, ClientFrame.frameTypes.Answers, ClientFrame.answerToItem, ClientFrame.toAnswer)

/** An example with each tag, and further ones. */
type Each<A extends { readonly _tag: string }> = Readonly<Record<A["_tag"], A>> & Readonly<Record<string, A>>

const requests: Each<ClientRequest> = {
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

const answers: Each<ClientAnswer> = {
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

const records: Each<SessionRecord.SessionRecord> = {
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

const sessionAnswers: Each<SessionRecord.SessionAnswer> = {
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

const setChanges: Each<SetChange> = {
  Add: { _tag: "Add", id: 1, query: bytes },
  Remove: { _tag: "Remove", id: 1 },
  WatchKey: { _tag: "WatchKey", key: "order-1" }
}

const setItems: Each<ReturnType<typeof RemoteQuerySet.item.decode>> = {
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

/** The formats of examples, with a word before each name. */
const all = <A>(
  word: string,
  examples: Readonly<Record<string, A>>,
  of: (example: A) => Format
): Readonly<Record<string, Format>> =>
  Object.fromEntries(Object.entries(examples).map(([name, example]) => [`${word} ${name}`, of(example)]))

export const formats: Readonly<Record<string, Format>> = {
  preamble: preamble(clientProtocol),
  Hello: frame(cluster, ClientHandshake.Hello),
  Welcome: frame(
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
  Refuse: refuse("another cluster", clientProtocol),
  Ping: empty(ClientFrame.ping),
  Pong: empty(ClientFrame.pong),
  Evicted: empty(ClientFrame.evicted),
  ...all("request", requests, request),
  ...all("answer", answers, answer),
  ...all("session record", records, (record) => format(record, SessionRecord)),
  ...all("session answer", sessionAnswers, (example) => format(example, SessionRecord.answerCodec)),
  "query set request": format({ _tag: "QuerySet", after: 11 }, RemoteStreams.request),
  ...all("query set update", setChanges, (example) => format(example, RemoteQuerySet.update)),
  ...all("query set item", setItems, (example) => format(example, RemoteQuerySet.item))
}
