/**
 * The internals that the other packages of effect-raft need. The test kit checks invariants on the state of a node,
 * replaces its rules, and runs it on a simulated network; the others share utilities, such as the parsing of options.
 *
 * **Not for applications or adapters.** Anything here may change in any release, also a patch release. The packages depend on
 * exactly one version of this package for that reason.
 *
 * @since 0.1.0
 */
export { describeMigration } from "./internal/machine/MigrationList.ts"
export { type Channel, invalidCommand, apisDifferKey } from "./internal/calls/Channel.ts"
export { shareChanges } from "./internal/live/Answers.ts"
export type { Action } from "./internal/consensus/Action.ts"
export * as Configurations from "./internal/consensus/Configurations.ts"
export * as NodeState from "./internal/consensus/NodeState.ts"
export * as Quorum from "./internal/consensus/Quorum.ts"
export * as RaftLog from "./internal/consensus/RaftLog.ts"
export * as Transition from "./internal/consensus/Transition.ts"
export { temporaryRejections } from "./internal/errors/Administration.ts"
export { isNodeFault, isStopReason } from "./internal/errors/Reason.ts"
export * as EvaluatedCommand from "./internal/evaluation/EvaluatedCommand.ts"
export * as LogReplay from "./internal/checks/LogReplay.ts"
export * as EntrySummary from "./internal/replica/EntrySummary.ts"
export * as MachineId from "./internal/model/MachineId.ts"
export * as JsonCall from "./internal/http/JsonCall.ts"
export * as Payloads from "./internal/http/Payloads.ts"
export { syncDirectory } from "./internal/ports/SyncDirectory.ts"
export type {
  CaptureContext,
  Copy,
  Difference,
  Engine,
  Evaluation,
  Files,
  Migration,
  Migrations,
  OnDisk,
  Row,
  StoredRow,
  Table
} from "./internal/ports/OnDisk.ts"
export { Drains } from "./internal/ports/Drains.ts"
export * as HandlerChecks from "./internal/machine/HandlerChecks.ts"
export * as Feature from "./internal/machine/Feature.ts"
export { intercept, type Machine, withoutBuiltIns } from "./internal/machine/Machine.ts"
export type { StateBackend } from "./internal/machine/StateBackend.ts"
export * as Versions from "./internal/machine/Versions.ts"
export * as LocalNode from "./internal/layers/LocalNode.ts"
export * as NodeServices from "./internal/layers/NodeServices.ts"
export { type AnyClass, connect, toContext } from "./internal/layers/MachineLayers.ts"
export * as RaftOptions from "./internal/layers/RaftOptions.ts"
export * as MemoryStorage from "./internal/memory/MemoryStorage.ts"
export * as MemoryTransport from "./internal/memory/MemoryTransport.ts"
export { clusterIdOf, newStore, StoreId } from "./internal/model/ClusterIdentity.ts"
export * as BoundedLog from "./internal/model/BoundedLog.ts"
export * as Envelope from "./internal/model/Envelope.ts"
export * as ErrorText from "./internal/model/ErrorText.ts"
export * as LogEntry from "./internal/model/LogEntry.ts"
export * as LogIndex from "./internal/model/LogIndex.ts"
export {
  type CommandResult,
  isShortage,
  LimitExceeded,
  MissingReply,
  restoreFrom,
  type Tagged
} from "./internal/model/Handler.ts"
export * as Membership from "./internal/model/Membership.ts"
export { defaultGroup } from "./internal/model/NodeId.ts"
export { decodeOption, toBytes, toMillis } from "./internal/model/Options.ts"
export * as RaftMessage from "./internal/model/RaftMessage.ts"
export type { SessionId, SessionLimits } from "./internal/model/SessionId.ts"
export * as Snapshot from "./internal/model/Snapshot.ts"
export * as Term from "./internal/model/Term.ts"
export {
  startShared as startTimeSlices,
  sliceMillis,
  subscriberSliceMillis,
  type Shared as TimeSlices
} from "./internal/model/TimeSlice.ts"
export * as CommittedCommands from "./internal/replica/CommittedCommands.ts"
export type { MachineService } from "./internal/node/RunningNode.ts"
export * as ReplicaStatus from "./internal/replica/ReplicaStatus.ts"
export { RaftRules, type Rules } from "./internal/node/Node.ts"
export { PriorityQueue } from "./internal/model/PriorityQueue.ts"
export { Replicas } from "./internal/replica/Replicas.ts"
export * as Replica from "./internal/replica/Replica.ts"
export { encodeReply } from "./internal/replica/Replies.ts"
export { moveItemId, nextItemNumber, toItemId } from "./internal/schedule/Planner.ts"
export { SortedSet } from "./internal/schedule/SortedSet.ts"
export * as ScheduleEntry from "./internal/schedule/ScheduleEntry.ts"
export {
  isProposalRequest,
  isStreamRequest,
  type ProposalRequest
} from "./internal/ports/RaftClientTransport.ts"
export { applyBatch, damageAdvice, emptyState, isUsed, lastIndexOf } from "./internal/ports/RaftStorage.ts"
export * as LocalChannel from "./internal/server/LocalChannel.ts"
export * as EntryResult from "./internal/sessions/EntryResult.ts"
export { replyNotKept } from "./internal/sessions/KeyTable.ts"
export * as Session from "./internal/sessions/Session.ts"
export * as SessionRecord from "./internal/sessions/SessionRecord.ts"
export * as RaftMetrics from "./internal/trace/RaftMetrics.ts"
export * as RaftTrace from "./internal/trace/RaftTrace.ts"
export { holdsViews } from "./internal/wire/MessageCodec.ts"
export { toReadableJson } from "./internal/schedule/ScheduleReport.ts"
