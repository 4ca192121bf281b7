/**
 * Bugs around snapshots and compaction: what may be dropped, what a snapshot replaces, and in which order
 * snapshot and log reach the disk.
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const snapshotBugs: ReadonlyArray<Bug> = [
  {
    name: "a snapshot drops the newer entries behind it",
    seed: 1789,
    claim: "entries after one with the same index and term are kept (paper, figure 13, step 6)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const isInLog = RaftLog.termAt(state.log, lastIndex) === lastTerm",
    replace: "const isInLog = RaftLog.termAt(state.log, lastIndex) === -1",
    aim: Aims.all(Aims.laggards, Aims.busy)
  },
  {
    name: "a snapshot is restored before it is installed",
    claim: "the state machine is never ahead of the commit index (paper, figure 2)",
    file: "raft/snapshots/SnapshotRestorer.ts",
    find: "if (meta.lastIndex > commitIndex()) return",
    replace: "",
    unseen: "two snapshots must arrive within one turn, which few plans cause",
    test: "core/test/raft/node/applier",
    title: "only when the actor has installed it"
  },
  {
    name: "a snapshot keeps the entries behind a conflict",
    seed: 160,
    claim: "a log without the snapshot's last entry is discarded whole (paper, figure 13, step 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const isInLog = RaftLog.termAt(state.log, lastIndex) === lastTerm",
    replace: "const isInLog = RaftLog.termAt(state.log, lastIndex) !== undefined",
    aim: Aims.all(Aims.usurped, Aims.lateWords, Aims.compacting)
  },
  {
    name: "an old snapshot replaces a newer log",
    seed: 340,
    claim: "a snapshot never replaces what is committed (paper, 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "if (lastIndex <= state.commitIndex) return { ...state, snapshot }",
    replace: "",
    aim: Aims.all(Aims.laggards, Aims.slowDisks, Aims.busy)
  },
  {
    name: "the log is compacted past the snapshot",
    seed: 7,
    claim: "only what a snapshot on disk covers may go (paper, 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const index = Compaction.lastToDrop(withSnapshot, taken)",
    replace: "const index = LogIndex.min(withSnapshot.log.lastIndex, LogIndex.plus(snapshot.lastIndex, 1))"
  },
  {
    name: "what is not on disk is said to be installed",
    seed: 44,
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const isDurable = lastIndex <= following.durability.durableIndex",
    replace: "const isDurable = true",
    aim: Aims.all(Aims.laggards, Aims.busy, Aims.slowDisks)
  },
  {
    name: "a start takes a log that ends before the snapshot as it is",
    seed: 23,
    claim: "a log begins after its snapshot or before it (paper, 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "if (RaftLog.termAt(log, base.index) === base.term) return state",
    replace: "if (RaftLog.termAt(log, base.index) !== base.term) return state"
  },
  {
    name: "a restarted node forgets that its snapshot is committed",
    seed: 4,
    claim: "what a snapshot covers was committed (paper, 7)",
    file: "raft/consensus/NodeState.ts",
    find: "LogIndex.max(options.snapshot?.lastIndex ?? LogIndex.zero, options.committed)",
    replace: "options.committed",
    aim: Aims.laggards
  },
  {
    name: "the log is compacted before the snapshot is on disk",
    seed: 7,
    claim: "a snapshot is durable before the log that it replaces goes (docs/ARCHITECTURE.md)",
    file: "raft/snapshots/Snapshotter.ts",
    find: "yield* writer.commit\n        snapshotBytes",
    replace: "yield* Effect.forkIn(writer.commit, yield* Effect.scope)\n        snapshotBytes"
  },
  {
    name: "a received snapshot is used before it is on disk",
    seed: 7,
    claim: "a snapshot is durable before the log that it replaces goes (docs/ARCHITECTURE.md)",
    file: "raft/snapshots/SnapshotReceiver.ts",
    find: "yield* writer.commit\n      yield* closeTransfer",
    replace: "yield* closeTransfer"
  },
  {
    name: "a heartbeat below the log's beginning claims that nothing matches",
    test: "core/test/raft/consensus/received-snapshots",
    claim: "what a snapshot covers is the leader's too (paper, 5.4.3)",
    file: "raft/consensus/LogMatching.ts",
    find: "if (prevLogIndex < state.log.base.index) return undefined",
    replace: "",
    unseen: "it costs a round trip, and nothing else"
  },
  {
    name: "a leader appends after an entry that only its snapshot covers",
    seed: 7,
    claim: "a leader that has dropped the entry sends its snapshot (paper, 7)",
    file: "raft/consensus/Replication.ts",
    find: "progress.nextIndex > state.log.base.index ? state.log",
    replace: "progress.nextIndex >= state.log.base.index ? state.log"
  },
  {
    name: "a page from an earlier term is used",
    test: "core/test/raft/consensus/page-terms",
    claim: "a leader sends only entries of its own log (paper, 5.3)",
    file: "raft/consensus/CatchUp.ts",
    find: "term !== state.currentTerm",
    replace: "term > state.currentTerm",
    unseen: "its reads take no time, so none outlasts two elections"
  },
  {
    name: "a machine continues from its old state after a snapshot was installed",
    seed: 7,
    claim: "the machine is reset from the snapshot (paper, figure 13, step 8)",
    file: "raft/snapshots/SnapshotRestorer.ts",
    find: "restoration.finish()",
    replace: "undefined"
  },
  {
    name: "a snapshot is said to cover one entry more than it does",
    seed: 7,
    claim: "lastIncludedIndex is the last entry that the snapshot replaces (paper, figure 13)",
    file: "raft/snapshots/Snapshotter.ts",
    find: "lastIndex: last.index,",
    replace: "lastIndex: LogIndex.plus(last.index, 1),"
  },
  {
    name: "time in the log begins anew behind a snapshot",
    seed: 10,
    claim: "the timestamps of entries never decrease (docs/ARCHITECTURE.md)",
    file: "raft/consensus/Timestamps.ts",
    find: "state.snapshot?.lastTimestampMillis ?? 0",
    replace: "0",
    aim: Aims.all(Aims.usurped, Aims.compacting, Aims.jumpyClocks)
  },
  {
    name: "a snapshot carries the newest membership, not that of its index",
    seed: 99,
    claim: "the snapshot includes the latest configuration in the log as of last included index (paper, 7)",
    file: "raft/snapshots/Snapshotter.ts",
    find: "membership: Configurations.at(configurations, last.index)",
    replace: "membership: Configurations.latest(configurations).membership"
  },
  {
    name: "callers whose entries a snapshot covers are forgotten",
    test: "core/test/raft/node/applier",
    claim: "every call ends (AGENTS.md, rules)",
    file: "raft/node/Applier.ts",
    find: "node.proposals.failUpTo(index)",
    replace: "",
    unseen: "in virtual time an applier is never so far behind"
  },
  {
    name: "a leader whose disk hangs does not step down",
    test: "core/test/raft/consensus/check-quorum",
    claim: "a leader steps down when its disk hangs (docs/ARCHITECTURE.md)",
    file: "raft/consensus/StepDown.ts",
    find: "stalledMillis >= SlowDisk.stallTimeoutMillis(state, context.nowMillis)",
    replace: "stalledMillis >= Number.POSITIVE_INFINITY",
    unseen: "clients wait for longer, and in the end all is well"
  }
]
