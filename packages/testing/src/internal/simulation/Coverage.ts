/** Counts the critical situations of a run. A run without any of them proves nothing. */
import { type Action, type NodeState, RaftLog, type RaftTrace } from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"

const none = {
  elections: 0,
  /** Terms with an elected leader. */
  leaders: 0,
  /** Elections that began in a joint membership. */
  jointElections: 0,
  /** Leaders that stepped down. */
  depositions: 0,
  /** Entries removed from a follower's log. */
  truncations: 0,
  /** Appends rejected because the logs did not match. */
  conflicts: 0,
  /** Starts of a node with data on its disk. */
  recoveries: 0,
  /** Committed entries, and those of them that a cluster of one or two voters has committed. */
  committed: 0,
  committedByOneVoter: 0,
  committedByTwoVoters: 0,
  /** Reads confirmed by a quorum. */
  reads: 0,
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
  /** Reads confirmed by a lease. */
  leaseReads: 0,
  /** Committed membership changes, completed joint ones, and started leadership transfers. */
  membershipChanges: 0,
  jointChanges: 0,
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
  /** Messages that a node dropped because no member would send them. */
  messagesDropped: 0,
  /** Commands that arrived after their client had given up, and were not applied. */
  lateCopies: 0,
  /**
   * Members whose disk was replaced by an empty one, those that joined again with it, and those that got an
   * earlier disk back.
   */
  wipedDisks: 0,
  wipedNodesAdded: 0,
  oldDisks: 0,
  /** Scheduled commands that ran, and jobs that were removed after their success. */
  timersFired: 0,
  jobsDone: 0,
  /** Entries for a scheduled item that had no effect, because it was gone or not due. */
  firingsSuppressed: 0,
  /**
   * Commands of a SQL machine whose entry had no effect, because they were not evaluated on the state before
   * it.
   */
  staleEvaluations: 0,
  /**
   * Starts at which a database was ahead of the snapshot, so that the log was replayed for the other
   * machines.
   */
  replays: 0,
  /** Of `snapshotsInstalled`, those with several machines. */
  mixedSnapshotsInstalled: 0,
  backupsRestored: 0,
  /** Pauses of one node, and of all nodes together. */
  pauses: 0,
  commonPauses: 0,
  /** Periods in which a disk was slow. */
  slowDisks: 0,
  /** Commands whose handler held up a node. */
  slowHandlers: 0,
  /** Acknowledgements in which a follower asked for no more entries. */
  fullFollowers: 0,
  /** Parts of long messages that a leader, or a follower, counted as contact with their sender. */
  partsAtLeaders: 0,
  partsAtFollowers: 0,
  /** Calls in a load spike that were answered in time and whose callers gave up, and all renewals. */
  rushCallsAnswered: 0,
  rushCallsAbandoned: 0,
  renewals: 0,
  /**
   * Crashes and power failures that hit a node in this call of its `OnDiskStateMachine`. An export lasts
   * until its Scope closes.
   */
  crashesInApply: 0,
  crashesInFlush: 0,
  crashesInExport: 0,
  crashesInInstall: 0,
  /** What has happened to the simulated files: see `DiskEvent` and `StateEvent`. */
  tornWrites: 0,
  failedFsyncs: 0,
  failedWrites: 0,
  segmentsRolled: 0,
  segmentsRemoved: 0,
  segmentsReused: 0,
  tailsCut: 0,
  statesRecovered: 0,
  statesRolledBack: 0,
  statesFlushed: 0,
  statesCopied: 0,
  statesInstalled: 0,
  installsCutOff: 0,
  stateFailures: 0
}

/** Number of occurrences of each situation. */
export type Counters = typeof none

export const zero = (): Counters => ({ ...none })

/** Adds one run's counters to a sum. */
export const add = (sum: Counters, run: Counters): Counters => {
  const total = zero()
  for (const key of Object.keys(total) as Array<keyof Counters>) total[key] = sum[key] + run[key]
  return total
}

/** Counts the events of a node. */
export const makeTracer =
  (counters: Counters) =>
  (_nodeId: NodeId): RaftTrace.RaftTracer => {
    let snapshotIndex = 0
    return {
      onRestored: (index) => {
        if (index > snapshotIndex) counters.replays += 1
      },
      onStart: (state) => {
        snapshotIndex = state.snapshot?.lastIndex ?? 0
        if (state.currentTerm > 0) counters.recoveries += 1
      },
      onTurn: ({ events, before, after, actions }) => {
        snapshotIndex = after.snapshot?.lastIndex ?? 0
        const role = after.role._tag
        if (before.role._tag !== role || before.currentTerm !== after.currentTerm) {
          if (role === "Candidate") counters.elections += 1
          if (role === "Candidate" && after.membership._tag === "Joint") counters.jointElections += 1
          if (role === "Leader") counters.leaders += 1
          if (before.role._tag === "Leader" && role !== "Leader") counters.depositions += 1
        }
        if (role === "Leader" && before.membership._tag === "Joint" && after.membership._tag === "Simple")
          counters.jointChanges += 1
        for (const event of events) {
          if (event._tag === "SnapshotTaken") counters.snapshotsTaken += 1
          if (event._tag === "PageRead") counters.pagesRead += 1
          if (event._tag === "Receiving" && after.role !== before.role)
            counters[role === "Leader" ? "partsAtLeaders" : "partsAtFollowers"] += 1
        }
        const committed = role === "Leader" ? after.commitIndex - before.commitIndex : 0
        const voters = after.membership._tag === "Simple" ? after.membership.voters.length : undefined
        counters.committed += committed
        if (voters === 1) counters.committedByOneVoter += committed
        if (voters === 2) counters.committedByTwoVoters += committed
        for (const action of actions) count(counters, action, before)
      }
    }
  }

const count = (counters: Counters, action: Action, { log }: NodeState.NodeState): void => {
  switch (action._tag) {
    case "Persist":
      if (action.truncateFrom !== undefined && RaftLog.termAt(log, action.truncateFrom) !== undefined)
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
