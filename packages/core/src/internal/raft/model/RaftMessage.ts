/**
 * The messages between peers: the RPCs from the paper (figures 2 and 13), those from the thesis for
 * pre-votes, leadership transfers and reads, and some specific to this library, for example to forward a
 * command to the leader. Requests and replies are separate messages, because an actor does not wait for
 * replies.
 *
 * Every message contains its sender's term, except `PreVote`, which contains the next one. A higher term
 * makes the receiver a follower in that term, except in a `PreVote`, in a `RequestVote` to a node that
 * protects a leader (unless it belongs to a leadership transfer), and in the messages that do not concern the
 * rules (see {@link concernsRules}). A reply only counts if the receiver is still in the same term (rule 5 of
 * the Raft Locking Advice, see docs/tutorials/from-go-to-effect.md). Here the exceptions are `ForwardReply`,
 * and a granted `PreVoteReply`, for which `requestedTerm` is compared. Pre-votes have their own messages, so
 * that a pre-vote cannot be counted as a vote. The transport adds the sender and the receiver.
 *
 * `wire/MessageCodec` encodes the frequent messages by hand, and the others from these Schemas. The Schemas
 * are also used by the trace, the tests, and transports that send JSON.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as LogEntry from "./LogEntry.ts"
import type { EntryBlock } from "./LogEntry.ts"
import { LogIndex } from "./LogIndex.ts"
import { Configuration } from "./Membership.ts"
import { NodeId, StoreId } from "./NodeId.ts"
import { SnapshotId, SnapshotMeta } from "./Snapshot.ts"
import { TraceParent } from "./Spans.ts"
import { Term } from "./Term.ts"
import { MachineId } from "./MachineId.ts"

/** The JSON form of a block. The other fields follow from the bytes. */
const JsonBlock = Schema.Struct({ firstIndex: LogIndex, bytes: Schema.Uint8Array })

const fromJsonBlock = (json: typeof JsonBlock.Type): Effect.Effect<EntryBlock, SchemaIssue.InvalidValue> => {
  const block = LogEntry.decodeBlock(json.bytes, json.firstIndex)
  return block instanceof LogEntry.MalformedBlock
    ? Effect.fail(new SchemaIssue.InvalidValue({ message: block.message }))
    : Effect.succeed(block)
}

const Block = Schema.declare(
  (u): u is EntryBlock => typeof u === "object" && u !== null && "firstIndex" in u && "offsets" in u,
  {
    expected: "EntryBlock",
    toCodecJson: () =>
      Schema.link<EntryBlock>()(
        JsonBlock,
        SchemaTransformation.transformEffect({
          decode: fromJsonBlock,
          encode: ({ firstIndex, bytes }) => Effect.succeed({ firstIndex, bytes })
        })
      )
  }
)

/**
 * The newest configuration in the sender's log that contains both the sender and the receiver. It is included
 * if the receiver may not have it yet, and so may not know that the sender is a member (see
 * `consensus/MessageCheck`).
 */
const configuration = Schema.optionalKey(Configuration)

/** The sender's wall clock, in milliseconds since the epoch (see `consensus/ClockSkew`). */
const wallMillis = Schema.Natural

/**
 * Asks whether the receiver would vote for the sender in `term`. The receiver neither enters `term` nor
 * stores a vote for the sender (thesis, section 9.6).
 */
export const PreVote = Schema.TaggedStruct("PreVote", {
  /** The term that the sender would begin: one more than its current one. */
  term: Term,
  lastLogIndex: LogIndex,
  lastLogTerm: Term,
  wallMillis,
  configuration
})
export type PreVote = typeof PreVote.Type

export const PreVoteReply = Schema.TaggedStruct("PreVoteReply", {
  /** The current term of the replying node. */
  term: Term,
  /** The term of the request. */
  requestedTerm: Term,
  granted: Schema.Boolean
})
export type PreVoteReply = typeof PreVoteReply.Type

/**
 * A candidate asks for a vote (section 5.2). The request and the reply carry store ids, because the store
 * behind either node id may change while they are in flight.
 */
export const RequestVote = Schema.TaggedStruct("RequestVote", {
  term: Term,
  candidateStoreId: StoreId,
  lastLogIndex: LogIndex,
  lastLogTerm: Term,
  /**
   * The leader asked for this election, so voters consider the request even if they have just heard from that
   * leader (thesis, section 3.10).
   */
  leadershipTransfer: Schema.Boolean,
  wallMillis,
  configuration
})
export type RequestVote = typeof RequestVote.Type

export const RequestVoteReply = Schema.TaggedStruct("RequestVoteReply", {
  term: Term,
  candidateStoreId: StoreId,
  voterStoreId: StoreId,
  granted: Schema.Boolean
})
export type RequestVoteReply = typeof RequestVoteReply.Type

/** Replicates entries. Without entries it is a heartbeat (section 5.3). */
export const AppendEntries = Schema.TaggedStruct("AppendEntries", {
  term: Term,
  prevLogIndex: LogIndex,
  prevLogTerm: Term,
  /** Consecutive blocks, the first of which begins at `prevLogIndex + 1`. Empty in a heartbeat. */
  blocks: Schema.Array(Block),
  leaderCommit: LogIndex,
  /**
   * Echoed in the reply. The leader uses it to confirm its leadership for reads (section 8; see
   * consensus/ReadIndex).
   */
  round: Schema.Natural,
  /** How far the receiver's wall clock is ahead of the majority's; negative if it is behind. */
  clockSkewSeconds: Schema.Int.check(Schema.isInt32()),
  configuration
})
export type AppendEntries = typeof AppendEntries.Type

/**
 * Sends a new commit index to a follower that has acknowledged the whole log. It contains nothing that the
 * follower could reject, and has no reply.
 */
export const CommitNotice = Schema.TaggedStruct("CommitNotice", { term: Term, leaderCommit: LogIndex })
export type CommitNotice = typeof CommitNotice.Type

/** The follower's log matches the leader's up to `matchIndex`, and is durable up to that index. */
export const AppendEntriesAccepted = Schema.TaggedStruct("AppendEntriesAccepted", {
  term: Term,
  matchIndex: LogIndex,
  /**
   * The last index that the follower has applied (see consensus/PreferredVoters). A learner reports 0 until
   * its state has passed the startup check, and is not promoted until then.
   */
  appliedIndex: LogIndex,
  /** The follower holds so many unapplied entries that it wants no more for now (see consensus/Unapplied). */
  isFull: Schema.Boolean,
  round: Schema.Natural,
  wallMillis
})
export type AppendEntriesAccepted = typeof AppendEntriesAccepted.Type

/** The follower has no entry with index `prevLogIndex` and term `prevLogTerm`. */
export const AppendEntriesRejected = Schema.TaggedStruct("AppendEntriesRejected", {
  term: Term,
  /** The `prevLogIndex` of the rejected message. */
  prevLogIndex: LogIndex,
  /** Term of the follower's entry at that index; 0 if its log is shorter. */
  conflictTerm: Term,
  /** First uncommitted index of `conflictTerm` in the follower's log, or the index after its last entry. */
  conflictIndex: LogIndex,
  round: Schema.Natural
})
export type AppendEntriesRejected = typeof AppendEntriesRejected.Type

/**
 * Rejects a request from a term earlier than `term` (section 5.1). It contains nothing else, because the
 * requester may already lead `term`, and could mistake any other kind of reply for the answer to a request in
 * that term.
 */
export const StaleTerm = Schema.TaggedStruct("StaleTerm", { term: Term })
export type StaleTerm = typeof StaleTerm.Type

/**
 * Why a leader transfers its leadership. It decides whether the target stays although a better voter keeps
 * up:
 *
 * - `Manual`: an operator has named the target, so it stays.
 * - `Drain`: the leader is about to be stopped, removed or upgraded, and must not get its leadership back. The
 *   target stays until that leader has left.
 * - `Automatic`: the target was only the best choice at that moment, so it does not stay.
 */
export type TransferKind = "Manual" | "Drain" | "Automatic"

/**
 * The leader asks a follower to start an election immediately (thesis, section 3.10). Without either optional
 * field, which earlier releases neither send nor read, the transfer counts as a `Drain`.
 */
export const TimeoutNow = Schema.TaggedStruct("TimeoutNow", {
  term: Term,
  isManual: Schema.optionalKey(Schema.Boolean),
  /** In an `Automatic` transfer, the sender's option `preferredLeader`. */
  preferredLeaders: Schema.optionalKey(Schema.Array(NodeId))
})
export type TimeoutNow = typeof TimeoutNow.Type

/** A follower requests a read index from the leader (thesis, section 6.4). */
export const ReadIndex = Schema.TaggedStruct("ReadIndex", { term: Term, requestId: Schema.Natural })
export type ReadIndex = typeof ReadIndex.Type

/** The leader was still the leader after it received the request, and `readIndex` was its commit index. */
export const ReadIndexReply = Schema.TaggedStruct("ReadIndexReply", {
  term: Term,
  requestId: Schema.Natural,
  readIndex: LogIndex
})
export type ReadIndexReply = typeof ReadIndexReply.Type

/**
 * A chunk of the leader's snapshot, for a peer that needs entries that are no longer in the leader's log
 * (section 7).
 */
export const InstallSnapshot = Schema.TaggedStruct("InstallSnapshot", {
  term: Term,
  snapshot: SnapshotMeta,
  /** The size of the whole snapshot, in bytes. */
  sizeBytes: Schema.Natural,
  /** The offset of `data` in the snapshot. The chunk that ends at `sizeBytes` is the last one. */
  offset: Schema.Natural,
  data: Schema.Uint8Array
})
export type InstallSnapshot = typeof InstallSnapshot.Type

/** The peer's progress with a snapshot. */
export const InstallSnapshotReply = Schema.TaggedStruct("InstallSnapshotReply", {
  term: Term,
  snapshotId: SnapshotId,
  /** The offset of the next byte that the peer needs. */
  offset: Schema.Natural,
  /** Once the snapshot is installed, its last index, up to which the peer's log is durable; 0 until then. */
  matchIndex: LogIndex
})
export type InstallSnapshotReply = typeof InstallSnapshotReply.Type

/**
 * Forwards a command that was proposed on this node to the leader. Remote clients are told where the leader
 * is instead.
 */
export const ForwardProposal = Schema.TaggedStruct("ForwardProposal", {
  term: Term,
  /** The sender's id for the command. */
  requestId: Schema.Natural,
  kind: LogEntry.ProposalKind,
  machine: MachineId,
  /** The payload of the entry. */
  payload: Schema.Uint8Array,
  /** The caller's span as a W3C `traceparent`, if there is one. */
  traceParent: Schema.optionalKey(TraceParent)
})
export type ForwardProposal = typeof ForwardProposal.Type

/**
 * The caller of a forwarded command has given up. The leader drops the command if it is not in the log yet.
 */
export const ForwardAbandoned = Schema.TaggedStruct("ForwardAbandoned", {
  term: Term,
  requestId: Schema.Natural
})
export type ForwardAbandoned = typeof ForwardAbandoned.Type

/**
 * The leader has this forwarded command. Sent for each 32 KiB of commands, and repeatedly while the oldest is
 * queued.
 */
export const ForwardQueued = Schema.TaggedStruct("ForwardQueued", { term: Term, requestId: Schema.Natural })
export type ForwardQueued = typeof ForwardQueued.Type

/** The outcome of a forwarded command. */
export const ForwardOutcome = Schema.TaggedUnion({
  /** Applied at `index`. `reply` is the application's encoded reply. */
  Applied: { reply: Schema.Uint8Array, index: LogIndex, term: Term },
  /** `reason` is encoded by the application. */
  Failed: { reason: Schema.String }
})
export type ForwardOutcome = typeof ForwardOutcome.Type

export const ForwardReply = Schema.TaggedStruct("ForwardReply", {
  term: Term,
  requestId: Schema.Natural,
  outcome: ForwardOutcome
})
export type ForwardReply = typeof ForwardReply.Type

/** A message between the applications on two members. It is opaque to Raft. */
export const ApplicationMessage = Schema.TaggedStruct("ApplicationMessage", {
  term: Term,
  payload: Schema.Uint8Array
})

/** A message between the autopilots on two members. It is opaque to the core. */
export const Note = Schema.TaggedStruct("Note", { term: Term, text: Schema.String })

/**
 * Any message between peers.
 *
 * @since 0.1.0
 * @category models
 */
export const RaftMessage = Schema.Union([
  PreVote,
  PreVoteReply,
  RequestVote,
  RequestVoteReply,
  AppendEntries,
  CommitNotice,
  AppendEntriesAccepted,
  AppendEntriesRejected,
  StaleTerm,
  TimeoutNow,
  ReadIndex,
  ReadIndexReply,
  InstallSnapshot,
  InstallSnapshotReply,
  ForwardProposal,
  ForwardAbandoned,
  ForwardQueued,
  ForwardReply,
  ApplicationMessage,
  Note
])
export type RaftMessage = typeof RaftMessage.Type

/** Whether a message of this kind is a reply. */
export const isReply = (tag: RaftMessage["_tag"]): boolean =>
  tag === "AppendEntriesAccepted" ||
  tag === "AppendEntriesRejected" ||
  tag === "StaleTerm" ||
  tag.endsWith("Reply")

/** Whether a message is for the rules. The others forward commands, or belong to the application. */
export const concernsRules = ({ _tag }: RaftMessage): boolean =>
  !_tag.startsWith("Forward") && _tag !== "Note" && _tag !== "ApplicationMessage"

/**
 * This many bytes of a long message count as contact with its sender. If every byte did, a leader whose own
 * links only trickle would never be replaced.
 */
export const contactBytes = 32 * 1024
