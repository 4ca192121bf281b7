/**
 * Counts how often a simulated run has reached the situations in which bugs tend to show, such as a truncated
 * log or a torn write. A run that has reached none of them proves little, so tests check these counters too.
 * Users see them as `counters` in a simulation's summary.
 *
 * The tracer in this file counts what can be seen in a node's Raft state and actions. The other counters are
 * incremented where their events happen, for example in `Nemesis` and `SessionCheck`.
 */
import { type Action, type NodeState, RaftLog, type RaftTrace } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"

const allZero = {
  /** Times that a node became a candidate in a new term. Pre-votes don't count. */
  elections: 0,
  /** Terms with an elected leader. */
  leaders: 0,
  /** Elections that began in a joint membership. */
  jointElections: 0,
  /** Leaders that stepped down. */
  depositions: 0,
  /** Times that conflicting entries were removed from the end of a follower's log. */
  truncations: 0,
  /** Appends rejected because the logs did not match. */
  conflicts: 0,
  /** Starts of a node with data on its disk. */
  recoveries: 0,
  /** Entries that a leader has committed. */
  committed: 0,
  /** Of `committed`, those in a cluster with one voter. */
  committedByOneVoter: 0,
  /** Of `committed`, those in a cluster with two voters. */
  committedByTwoVoters: 0,
  /** Reads that were confirmed, by a quorum or by a lease. */
  reads: 0,
  /** Reads whose confirmation was refused. */
  refusedReads: 0,
  /** Commands whose outcome is unknown to the client. */
  unknownOutcomes: 0,
  /** Snapshots that a node took of its own state machine. */
  snapshotsTaken: 0,
  /** Snapshots received from a leader that replaced a follower's log. */
  snapshotsInstalled: 0,
  /** Pages of compacted entries that a leader read from its disk for a follower. */
  pagesRead: 0,
  /** Snapshots of a service that were compared with an earlier one for the same index. */
  snapshotsCompared: 0,
  /** Of `reads`, those confirmed by a lease. */
  leaseReads: 0,
  /** Membership changes that were committed. */
  membershipChanges: 0,
  /** Times that a leader went on from a joint membership to the new one. */
  jointChanges: 0,
  /** Leadership transfers that were started. */
  transfers: 0,
  /** Messages that waited for a write to become durable. */
  heldBack: 0,
  sessionsOpened: 0,
  /** Commands and keep-alives that reached an expired session. */
  sessionsExpired: 0,
  /** Repeated attempts at a session's command. */
  retries: 0,
  /** Commands that were in the log more than once and were not applied again. */
  repeatsSuppressed: 0,
  /**
   * Messages that a node dropped because no correct member would send them. Replies from non-members don't
   * count, because a removed node may send a late one.
   */
  messagesDropped: 0,
  /** Commands that arrived after their client had given up, and were not applied. */
  lateCopies: 0,
  /** Disks that were replaced by an empty one. */
  wipedDisks: 0,
  /** Times that a node joined the cluster again with such an empty disk. */
  wipedNodesAdded: 0,
  /** Times that a node got one of its earlier disks back. */
  oldDisks: 0,
  /** Scheduled commands that ran. */
  timersFired: 0,
  /** Jobs that were removed after they had succeeded. */
  jobsDone: 0,
  /** Entries for a timer or job that had no effect, because it was gone or not due. */
  firingsSuppressed: 0,
  /**
   * Entries of a SQL machine that had no effect, because the leader had run their handler on another state
   * than the one just before the entry.
   */
  staleEvaluations: 0,
  /**
   * Starts at which a database was ahead of the snapshot, so that the log was replayed for the other state
   * machines.
   */
  replays: 0,
  /** Of `snapshotsInstalled`, those with several state machines. */
  mixedSnapshotsInstalled: 0,
  backupsRestored: 0,
  /** Pauses of one node. */
  pauses: 0,
  /** Pauses of all nodes together. */
  commonPauses: 0,
  /** Periods in which a disk was slow. */
  slowDisks: 0,
  /** Commands whose handler held up a node. */
  slowHandlers: 0,
  /** Acknowledgements in which a follower asked for no more entries. */
  fullFollowers: 0,
  /** Parts of long messages that a leader counted as contact with their sender. */
  partsAtLeaders: 0,
  /** Parts of long messages that a follower counted as contact with its leader. */
  partsAtFollowers: 0,
  /** Calls in a load spike that were answered in time. */
  rushCallsAnswered: 0,
  /** Calls in a load spike whose callers gave up. */
  rushCallsAbandoned: 0,
  /** Successful renewals of leases and sessions. */
  renewals: 0,
  /**
   * This and the next three count the crashes and power failures that hit a node during the named call of its
   * `OnDiskStateMachine`. An export lasts until its Scope closes.
   */
  crashesInApply: 0,
  crashesInFlush: 0,
  crashesInExport: 0,
  crashesInInstall: 0,
  /** From here to `tailsCut`: events in the simulated files of the log. `DiskEvent` explains them. */
  tornWrites: 0,
  failedFsyncs: 0,
  failedWrites: 0,
  segmentsRolled: 0,
  segmentsRemoved: 0,
  segmentsReused: 0,
  tailsCut: 0,
  /** From here on: events in the simulated files of a state machine. `StateEvent` explains them. */
  statesRecovered: 0,
  statesRolledBack: 0,
  statesFlushed: 0,
  statesCopied: 0,
  statesInstalled: 0,
  installsCutOff: 0,
  stateFailures: 0
}

/** Number of occurrences of each situation. */
export type Counters = typeof allZero

export const zero = (): Counters => ({ ...allZero })

/** Returns the sum of the counters so far and those of one more run. */
export const add = (sum: Counters, run: Counters): Counters => {
  const total = zero()
  for (const key of Object.keys(total) as Array<keyof Counters>) total[key] = sum[key] + run[key]
  return total
}

/** Makes the tracer that counts the events of one node. */
export const makeTracer =
  (counters: Counters) =>
  (_nodeId: NodeId): RaftTrace.RaftTracer => {
    /** The last index of the node's latest snapshot, or 0 if it has none. */
    let snapshotIndex = 0
    return {
      onRestored: (index) => {
        // A state that is ahead of the snapshot has come from a database's own files.
        if (index > snapshotIndex) counters.replays += 1
      },
      onStart: (state) => {
        snapshotIndex = state.snapshot?.lastIndex ?? 0
        if (state.currentTerm > 0) counters.recoveries += 1
      },
      onTurn: ({ events, before, after, actions }) => {
        snapshotIndex = after.snapshot?.lastIndex ?? 0
        countRoleChange(counters, before, after)
        for (const event of events) {
          if (event._tag === "SnapshotTaken") counters.snapshotsTaken += 1
          if (event._tag === "PageRead") counters.pagesRead += 1
          // The rules record contact in the role's object. If that is still the same, they have ignored the
          // event.
          if (event._tag === "Receiving" && after.role !== before.role) {
            if (after.role._tag === "Leader") counters.partsAtLeaders += 1
            else counters.partsAtFollowers += 1
          }
        }
        if (after.role._tag === "Leader") countLeaderProgress(counters, before, after)
        for (const action of actions) countAction(counters, action, before)
      }
    }
  }

const countRoleChange = (
  counters: Counters,
  before: NodeState.NodeState,
  after: NodeState.NodeState
): void => {
  const role = after.role._tag
  // A candidate that starts its next election keeps its role, and changes only its term.
  if (before.role._tag === role && before.currentTerm === after.currentTerm) return
  if (role === "Candidate") counters.elections += 1
  if (role === "Candidate" && after.membership._tag === "Joint") counters.jointElections += 1
  if (role === "Leader") counters.leaders += 1
  if (before.role._tag === "Leader" && role !== "Leader") counters.depositions += 1
}

/** Followers go through the same steps later, so only the leader's are counted. */
const countLeaderProgress = (
  counters: Counters,
  before: NodeState.NodeState,
  after: NodeState.NodeState
): void => {
  if (before.membership._tag === "Joint" && after.membership._tag === "Simple") counters.jointChanges += 1
  const committed = after.commitIndex - before.commitIndex
  const voterCount = after.membership._tag === "Simple" ? after.membership.voters.length : undefined
  counters.committed += committed
  if (voterCount === 1) counters.committedByOneVoter += committed
  if (voterCount === 2) counters.committedByTwoVoters += committed
}

const countAction = (counters: Counters, action: Action, before: NodeState.NodeState): void => {
  switch (action._tag) {
    case "Persist":
      // A truncation counts only if the log had an entry at that index.
      if (action.truncateFrom !== undefined && RaftLog.termAt(before.log, action.truncateFrom) !== undefined)
        counters.truncations += 1
      return
    case "RestoreMachine":
      counters.snapshotsInstalled += 1
      if (Array.isArray(action.snapshot["machines"]) && action.snapshot["machines"].length > 1)
        counters.mixedSnapshotsInstalled += 1
      return
    case "SendNow":
    case "SendWhenDurable":
      if (action._tag === "SendWhenDurable") counters.heldBack += 1
      if (action.message._tag === "AppendEntriesRejected") counters.conflicts += 1
      if (action.message._tag === "AppendEntriesAccepted" && action.message.isFull)
        counters.fullFollowers += 1
      return
    case "ReadsConfirmed":
      counters.reads += action.readIds.length
      if (action.byLease === true) counters.leaseReads += action.readIds.length
      return
    case "ReadsRefused":
      counters.refusedReads += action.readIds.length
      return
    case "MembershipSettled":
      counters.membershipChanges += 1
      return
    case "MessageDropped":
      if (action.reason !== "ReplyFromNonMember") counters.messagesDropped += 1
      return
    case "TransferBegun":
      counters.transfers += 1
      return
    default:
      return
  }
}
