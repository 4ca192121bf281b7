/**
 * Planted bugs in snapshots and log compaction: which entries may be dropped, what a snapshot replaces, and
 * in which order the snapshot and the log reach the disk. `Bug.ts` explains the fields.
 *
 * A follower uses a snapshot that it has received in two steps. It _installs_ it, which updates its log and
 * its commit index, and then _restores_ its state machine from it. A _page_ is a range of compacted entries
 * that a leader reads from its disk for a follower that lags.
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const snapshotBugs: ReadonlyArray<Bug> = [
  {
    name: "installing a snapshot discards the later entries of a log that matches it",
    seed: 1789,
    claim:
      "if the log has the snapshot's last entry, the entries after it are kept (paper, figure 13, step 6)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const isInLog = RaftLog.termAt(state.log, lastIndex) === lastTerm",
    replace: "const isInLog = RaftLog.termAt(state.log, lastIndex) === -1",
    aim: Aims.all(Aims.laggards, Aims.busy)
  },
  {
    name: "the state machine is restored from a snapshot that is not installed yet",
    claim: "the state machine is never ahead of the commit index (paper, figure 2)",
    file: "raft/snapshots/SnapshotRestorer.ts",
    find: "if (meta.lastIndex > commitIndex()) return",
    replace: "",
    unseen: "two snapshots would have to arrive almost at once, which happens in few runs",
    test: "core/test/raft/node/applier",
    title: "only when the actor has installed it"
  },
  {
    name: "installing a snapshot keeps the later entries of a log that conflicts with it",
    seed: 160,
    claim: "a log without the snapshot's last entry is discarded whole (paper, figure 13, step 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const isInLog = RaftLog.termAt(state.log, lastIndex) === lastTerm",
    replace: "const isInLog = RaftLog.termAt(state.log, lastIndex) !== undefined",
    aim: Aims.all(Aims.failingLeaders, Aims.lateMessages, Aims.compacting)
  },
  {
    name: "an old snapshot replaces a newer log",
    seed: 340,
    claim: "a snapshot never replaces committed entries that are newer than it (paper, 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "if (lastIndex <= state.commitIndex) return { ...state, snapshot }",
    replace: "",
    aim: Aims.all(Aims.laggards, Aims.slowDisks, Aims.busy)
  },
  {
    name: "the log is compacted past the snapshot",
    seed: 7,
    claim: "only entries that a snapshot on disk covers may be removed (paper, 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const index = Compaction.lastToDrop(withSnapshot, taken)",
    replace: "const index = LogIndex.min(withSnapshot.log.lastIndex, LogIndex.plus(snapshot.lastIndex, 1))"
  },
  {
    name: "a follower reports a snapshot as installed before the entries that it covers are on disk",
    seed: 44,
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/consensus/Snapshotting.ts",
    find: "const isDurable = lastIndex <= following.durability.durableIndex",
    replace: "const isDurable = true",
    aim: Aims.all(Aims.laggards, Aims.busy, Aims.slowDisks)
  },
  {
    name: "a starting node keeps a log that lacks its snapshot's last entry",
    seed: 23,
    claim: "there is no gap between a snapshot and the log that follows it (paper, 7)",
    file: "raft/consensus/Snapshotting.ts",
    find: "if (RaftLog.termAt(log, base.index) === base.term) return state",
    replace: "if (RaftLog.termAt(log, base.index) !== base.term) return state"
  },
  {
    name: "a restarted node forgets that its snapshot is committed",
    seed: 4,
    claim: "a snapshot covers only committed entries (paper, 7)",
    file: "raft/consensus/NodeState.ts",
    find: "LogIndex.max(options.snapshot?.lastIndex ?? LogIndex.zero, options.committed)",
    replace: "options.committed",
    aim: Aims.laggards
  },
  {
    name: "the log is compacted before the snapshot is on disk",
    seed: 7,
    claim: "a snapshot is durable before the entries that it replaces are removed (docs/ARCHITECTURE.md)",
    file: "raft/snapshots/SnapshotWriting.ts",
    find: "yield* writer.commit",
    replace: "yield* Effect.forkIn(writer.commit, yield* Effect.scope)"
  },
  {
    name: "a received snapshot is used before it is on disk",
    seed: 7,
    claim: "a snapshot is durable before the entries that it replaces are removed (docs/ARCHITECTURE.md)",
    file: "raft/snapshots/SnapshotReceiver.ts",
    find: "yield* writer.commit\n      yield* closeTransfer",
    replace: "yield* closeTransfer"
  },
  {
    name: "a follower rejects an append whose previous entry it has compacted",
    test: "core/test/raft/consensus/received-snapshots",
    claim: "compacted entries are committed, so they match the leader's log (paper, 5.4.3)",
    file: "raft/consensus/LogMatching.ts",
    find: "if (prevLogIndex < state.log.base.index) return undefined",
    replace: "",
    unseen: "the needless rejection only costs a round trip, which no check notices"
  },
  {
    name: "a leader sends from its log although the peer's next entry is compacted",
    seed: 7,
    claim: "a leader that has dropped the entry that a peer needs sends its snapshot (paper, 7)",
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
    unseen: "the simulator reads a page in no time, so a leader cannot be deposed and elected again meanwhile"
  },
  {
    name: "a state machine continues from its old state after a snapshot was installed",
    seed: 7,
    claim: "the state machine is reset from the snapshot (paper, figure 13, step 8)",
    file: "raft/snapshots/SnapshotRestorer.ts",
    find: "restoration.finish()",
    replace: "undefined"
  },
  {
    name: "a snapshot is said to cover one entry more than it does",
    seed: 7,
    claim: "lastIncludedIndex is the last entry that the snapshot replaces (paper, figure 13)",
    file: "raft/snapshots/CapturedSnapshot.ts",
    find: "lastIndex: last.index,",
    replace: "lastIndex: (last.index + 1) as typeof last.index,"
  },
  {
    name: "the timestamp of a new entry ignores that of the snapshot's last entry",
    seed: 10,
    claim: "the timestamps of entries never decrease (docs/ARCHITECTURE.md)",
    file: "raft/consensus/Timestamps.ts",
    find: "state.snapshot?.lastTimestampMillis ?? 0",
    replace: "0",
    aim: Aims.all(Aims.failingLeaders, Aims.compacting, Aims.jumpyClocks)
  },
  {
    name: "a snapshot carries the newest membership, not that of its index",
    seed: 99,
    claim: "the snapshot includes the latest configuration in the log as of last included index (paper, 7)",
    file: "raft/snapshots/CapturedSnapshot.ts",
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
    unseen: "in virtual time, a node never applies entries so slowly that a snapshot overtakes a waiting call"
  },
  {
    name: "a leader whose disk hangs does not step down",
    test: "core/test/raft/consensus/check-quorum",
    claim: "a leader steps down when its disk hangs (docs/ARCHITECTURE.md)",
    file: "raft/consensus/StepDown.ts",
    find: "stalledMillis >= SlowDisk.stallTimeoutMillis(state, context.nowMillis)",
    replace: "stalledMillis >= Number.POSITIVE_INFINITY",
    unseen: "the bug only makes clients wait longer, and the cluster recovers when the disk does"
  }
]
