/**
 * The events of a trace: what happened on a node, as one line of JSON (ndjson) for each event.
 *
 * Every line contains the event, its time and the node's state, so that each line can be read on its own, and a
 * checker can verify a run with nothing but its trace. `docs/trace.md` describes every event. Instead of payloads, a
 * trace contains only their sizes. `JSON.stringify` converts an event to its line.
 */
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as LogEntry from "../model/LogEntry.ts"
import { type EntryBlock, EntryKind } from "../model/LogEntry.ts"
import * as LogIndex from "../model/LogIndex.ts"
import { Membership, MembershipChange } from "../model/Membership.ts"
import { NodeId } from "../model/NodeId.ts"
import * as RaftMessage from "../model/RaftMessage.ts"
import { SnapshotMeta } from "../model/Snapshot.ts"
import { Term } from "../model/Term.ts"

const TermRun = Schema.Struct({
  term: Term,
  /** Index of the first entry with this term. */
  first: LogIndex.LogIndex
})

/** A summary of consecutive entries. */
export const TracedEntries = Schema.Struct({
  /** Index of the first entry. */
  first: LogIndex.LogIndex,
  /** Index of the last entry. */
  last: LogIndex.LogIndex,
  /** The terms of the entries, each one once. */
  terms: Schema.Array(TermRun),
  /** The length of the encoded entries. */
  bytes: Schema.Natural
})
export type TracedEntries = typeof TracedEntries.Type

const ForwardOutcome = Schema.TaggedUnion({
  Applied: { replyBytes: Schema.Natural, index: LogIndex.LogIndex, term: Term },
  Failed: RaftMessage.ForwardOutcome.cases.Failed.fields
})

/** A `RaftMessage` with sizes instead of payloads. */
export const TracedMessage = Schema.Union([
  RaftMessage.PreVote,
  RaftMessage.PreVoteReply,
  RaftMessage.RequestVote,
  RaftMessage.RequestVoteReply,
  Schema.Struct({ ...RaftMessage.AppendEntries.fields, blocks: Schema.Array(TracedEntries) }),
  RaftMessage.CommitNotice,
  RaftMessage.AppendEntriesAccepted,
  RaftMessage.AppendEntriesRejected,
  RaftMessage.StaleTerm,
  RaftMessage.TimeoutNow,
  RaftMessage.ReadIndex,
  RaftMessage.ReadIndexReply,
  Schema.TaggedStruct("InstallSnapshot", {
    term: Term,
    snapshot: SnapshotMeta,
    sizeBytes: Schema.Natural,
    offset: Schema.Natural,
    /** The length of this piece. */
    dataBytes: Schema.Natural
  }),
  RaftMessage.InstallSnapshotReply,
  Schema.TaggedStruct("ForwardProposal", {
    term: Term,
    requestId: Schema.Natural,
    kind: LogEntry.ProposalKind,
    payloadBytes: Schema.Natural
  }),
  Schema.TaggedStruct("ForwardReply", {
    term: Term,
    requestId: Schema.Natural,
    outcome: ForwardOutcome
  }),
  RaftMessage.StateDigest
])
export type TracedMessage = typeof TracedMessage.Type

/** Summarizes consecutive blocks; `null` if there are none. */
export const ofBlocks = (blocks: ReadonlyArray<EntryBlock>): TracedEntries | null => {
  const [first] = blocks
  const last = blocks.at(-1)
  if (first === undefined || last === undefined) return null
  const terms: Array<typeof TermRun.Type> = []
  let bytes = 0
  for (const block of blocks) {
    bytes += block.bytes.byteLength
    for (const run of termRuns(block)) if (run.term !== terms.at(-1)?.term) terms.push(run)
  }
  return { first: first.firstIndex, last: LogEntry.lastIndex(last), terms, bytes }
}

const termRuns = (block: EntryBlock): ReadonlyArray<typeof TermRun.Type> =>
  block.firstTerm === block.lastTerm
    ? [{ term: block.firstTerm, first: block.firstIndex }]
    : block.offsets.map((_, position) => {
        const first = LogIndex.plus(block.firstIndex, position)
        return { term: LogEntry.termAt(block, first), first }
      })

/**
 * The fields of each message in the order of the schema, without values. Optional fields are left out, because a message
 * without them would get them as `undefined`.
 */
const outlines = new Map<string, object>(
  TracedMessage.members.map(({ fields }) => [
    fields._tag.schema.literal,
    Object.fromEntries(
      Object.entries<Schema.Top>(fields)
        .filter(([, { ast }]) => !SchemaAST.isOptional(ast))
        .map(([field]) => [field, undefined])
    )
  ])
)

/**
 * Converts a message. The order of its fields does not depend on the sender's code, so a message looks the same in the
 * lines of its sender and its receiver.
 */
export const ofMessage = (message: RaftMessage.RaftMessage): TracedMessage => ({
  ...outlines.get(message._tag),
  ...withoutPayloads(message)
})

const withoutPayloads = (message: RaftMessage.RaftMessage): TracedMessage => {
  switch (message._tag) {
    case "AppendEntries":
      return { ...message, blocks: message.blocks.flatMap((block) => ofBlocks([block]) ?? []) }
    case "InstallSnapshot": {
      const { data, ...rest } = message
      return { ...rest, dataBytes: data.byteLength }
    }
    case "ForwardProposal": {
      const { payload, traceParent: _, ...rest } = message
      return { ...rest, payloadBytes: payload.byteLength }
    }
    case "ForwardReply":
      return { ...message, outcome: ofOutcome(message.outcome) }
    default:
      return message
  }
}

const ofOutcome = (outcome: RaftMessage.ForwardOutcome): typeof ForwardOutcome.Type => {
  if (outcome._tag !== "Applied") return outcome
  const { _tag, reply, index, term } = outcome
  return { _tag, replyBytes: reply.byteLength, index, term }
}

const Role = Schema.Literals(["Follower", "PreCandidate", "Candidate", "Leader"])

/** The persistent state of the paper's figure 2, without the log. */
const HardState = Schema.Struct({ currentTerm: Term, votedFor: Schema.NullOr(NodeId) })

/** Index and term of the entry before the first one in the log. */
const EntryId = Schema.Struct({ index: LogIndex.LogIndex, term: Term })

/** The fields of every event. The state is the one in memory, which may be ahead of the disk. */
const moment = {
  node: NodeId,
  /** Milliseconds on one clock for the whole trace: since the beginning of a simulation, or since the epoch. */
  timeMillis: Schema.Finite,
  term: Term,
  votedFor: Schema.NullOr(NodeId),
  role: Role,
  /** The leader of the term, as far as the node knows. */
  leader: Schema.NullOr(NodeId),
  commitIndex: LogIndex.LogIndex,
  lastIndex: LogIndex.LogIndex,
  /** The members that vote. */
  voters: Schema.Array(NodeId),
  /** Only in a joint membership: the old set of voters. */
  outgoing: Schema.optionalKey(Schema.Array(NodeId))
}

/** The number of a write. The change is durable when `Durable` reports this number or a higher one. */
const ticket = Schema.Natural

/**
 * An event of a node. `Received`, `TimerFired`, `Proposed`, `ReadsRequested`, `MembershipRequested`,
 * `TransferRequested`, `ClusterCreated`, `PeerLost`, `PeersFound`, `Durable`, `SnapshotTaken` and `SnapshotReceived`
 * contain the node's state before the event; all others the state after it.
 *
 * @category models
 * @since 0.1.0
 */
export const TraceEvent = Schema.TaggedUnion({
  /** The node starts. `recovered`: its storage was not empty. */
  Started: {
    ...moment,
    recovered: Schema.Boolean,
    /** The log in its storage; `null` if it is empty. */
    log: Schema.NullOr(TracedEntries),
    /** The entry before the first one of that log. */
    base: EntryId,
    /** The newest snapshot in its storage. */
    snapshot: Schema.NullOr(SnapshotMeta),
    membership: Membership
  },
  /**
   * The node stopped, on request (`ShuttingDown`) or because of a failure. `reason` is the tag of a `RaftError`
   * reason.
   */
  Stopped: { ...moment, reason: Schema.String, detail: Schema.String },
  /** A simulated power failure. Unsynced writes were lost or kept. */
  Crashed: { ...moment, unsynced: Schema.Literals(["Lost", "Kept"]) },

  /** The node processes a message from a peer. */
  Received: { ...moment, from: NodeId, message: TracedMessage },
  TimerFired: { ...moment, timer: Schema.Literals(["Election", "Heartbeat", "ReadRetry"]) },
  /** Clients propose commands. Contains the length of each. */
  Proposed: { ...moment, commandBytes: Schema.Array(Schema.Natural) },
  /** Clients request reads. `readIds` identify the calls on this node. */
  ReadsRequested: { ...moment, readIds: Schema.Array(Schema.Natural) },
  /** A call requests a membership change. */
  MembershipRequested: { ...moment, change: MembershipChange },
  /** A call requests a leadership transfer to `to`, or to the best successor if that is `null`. */
  TransferRequested: { ...moment, to: Schema.NullOr(NodeId) },
  /** The connection to a peer broke. */
  PeerLost: { ...moment, peer: NodeId },
  ClusterCreated: moment,
  /** A connection was established, or the snapshot was read. `peers` are all connected peers. */
  PeersFound: { ...moment, peers: Schema.Array(NodeId) },
  /** All writes up to `ticket` are durable. `hardState` and `durableIndex` describe what is on disk. */
  Durable: { ...moment, ticket, hardState: HardState, durableIndex: LogIndex.LogIndex },
  /** A snapshot of this node's state machine is complete and durable. */
  SnapshotTaken: { ...moment, snapshot: SnapshotMeta },
  /** A snapshot from a leader is complete and durable. */
  SnapshotReceived: { ...moment, from: NodeId, snapshot: SnapshotMeta },

  /** The role, the term or the known leader has changed. */
  RoleChanged: {
    ...moment,
    previous: Schema.Struct({ role: Role, term: Term, leader: Schema.NullOr(NodeId) })
  },
  /** Term or vote has changed and is being written. */
  HardStateChanged: { ...moment, ticket, hardState: HardState },
  /** The entries from `fromIndex` on were removed. */
  Truncated: { ...moment, ticket, fromIndex: LogIndex.LogIndex, count: Schema.Natural },
  Appended: { ...moment, ticket, entries: TracedEntries },
  /** The log was compacted up to `base`, which a snapshot covers. */
  LogBaseMoved: { ...moment, ticket, base: EntryId },
  /** This membership is in effect now. */
  ConfigurationAdopted: { ...moment, membership: Membership },
  /** The commit index has advanced. */
  Committed: { ...moment, previousCommitIndex: LogIndex.LogIndex },
  ProposalsRefused: {
    ...moment,
    reason: Schema.Literals(["NotLeader", "TooMuchUncommitted", "Transferring"])
  },
  /** A membership change was refused. `reason`: `NotLeader`, or the tag of a `MembershipRejection`. */
  MembershipRefused: { ...moment, reason: Schema.String },
  /** On a leader: this membership is committed, and the change is complete. */
  MembershipSettled: { ...moment, index: LogIndex.LogIndex, membership: Membership },
  /** The leader begins a leadership transfer. */
  TransferBegun: { ...moment, to: NodeId },
  /** The leadership transfer did not begin. */
  TransferRefused: {
    ...moment,
    reason: Schema.Literals(["NotLeader", "InProgress", "NoSuccessor", "AlreadyLeader", "NotAVoter"])
  },
  /** The target did not take over in time. The leader continues and accepts commands again. */
  TransferAbandoned: { ...moment, to: NodeId },
  /** The reads may be answered from any state in which `readIndex` is applied. */
  ReadsConfirmed: { ...moment, readIds: Schema.Array(Schema.Natural), readIndex: LogIndex.LogIndex },
  /** The reads were not confirmed. */
  ReadsRefused: { ...moment, readIds: Schema.Array(Schema.Natural) },

  /** The node passes a message to the transport, which may drop it. */
  Sent: { ...moment, to: NodeId, message: TracedMessage },
  /** The state machine applied an entry. */
  Applied: {
    ...moment,
    index: LogIndex.LogIndex,
    entryTerm: Term,
    kind: EntryKind
  },
  /** The state machine was restored from a snapshot that ends at `index`. */
  Restored: { ...moment, index: LogIndex.LogIndex },

  /** This number of events is missing here, because the trace could not be written fast enough. */
  Dropped: { ...moment, count: Schema.Natural }
})
export type TraceEvent = typeof TraceEvent.Type

/** The fields of every event. */
export type Moment = Pick<TraceEvent, keyof typeof moment>

/**
 * Selects the fields that every event has.
 *
 * @category functions
 * @since 0.1.0
 */
export const momentOf = (event: TraceEvent): Moment => ({
  node: event.node,
  timeMillis: event.timeMillis,
  term: event.term,
  votedFor: event.votedFor,
  role: event.role,
  leader: event.leader,
  commitIndex: event.commitIndex,
  lastIndex: event.lastIndex,
  voters: event.voters,
  ...(event.outgoing === undefined ? undefined : { outgoing: event.outgoing })
})

/** Selects the other fields of an event. */
export const detailsOf = (event: TraceEvent): ReadonlyArray<readonly [string, unknown]> =>
  Object.entries(event).filter(([field]) => field !== "_tag" && !(field in moment))

/**
 * Converts an event to one line, without the newline.
 *
 * @category encoding
 * @since 0.1.0
 */
export const toLine = (event: TraceEvent): string => JSON.stringify(event)

/**
 * Decodes a line; throws a `SchemaError` if it is invalid.
 *
 * @category encoding
 * @since 0.1.0
 */
export const fromLine = Schema.decodeSync(Schema.fromJsonString(TraceEvent))
