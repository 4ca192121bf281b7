/**
 * Planted bugs in the code that runs the pure Raft rules in a node: the actor (its event loop), the log
 * writer, the applier, and the handling of reads and forwarded commands. Tests of the rules alone never run
 * this code, so it takes a whole cluster to detect these bugs.
 *
 * `Bug.ts` explains the fields of a planted bug. In a claim, "paper, 6" means section 6 of the Raft paper,
 * and "thesis" is Ongaro's dissertation.
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const nodeBugs: ReadonlyArray<Bug> = [
  {
    name: "the actor sends without waiting for the disk",
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/node/Outbox.ts",
    find: 'else if (action._tag === "SendWhenDurable") this.holdBack(action)',
    replace: 'else if (action._tag === "SendWhenDurable") this.send(action.to, action.message)'
  },
  {
    name: "the log writer reports a write as durable before the write has finished",
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/node/LogWriter.ts",
    find: "yield* store.write(mergeAll(waiting))",
    replace:
      'mailbox.post({ ...waiting.at(-1)!, _tag: "Persisted" })\n    yield* store.write(mergeAll(waiting))'
  },
  {
    name: "the log writer stores only the first of the waiting writes",
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/node/LogWriter.ts",
    find: "yield* store.write(mergeAll(waiting))",
    replace: "yield* store.write(waiting[0])",
    aim: Aims.slowDisks
  },
  {
    name: "the log writer treats a failed write as durable",
    claim: "a node whose disk failed stops (docs/ARCHITECTURE.md)",
    file: "raft/node/LogWriter.ts",
    find: "yield* store.write(mergeAll(waiting))",
    replace: "yield* Effect.ignore(store.write(mergeAll(waiting)))"
  },
  {
    name: "merging two writes loses the truncation of the second",
    seed: 64,
    claim: "an existing entry that conflicts is deleted with all that follow it (paper, 5.3)",
    file: "raft/node/LogWriter.ts",
    find: "mayCutStoredEntries && cut < (first.truncateFrom ?? Infinity) ? cut : first.truncateFrom",
    replace: "first.truncateFrom"
  },
  {
    name: "merging two writes loses the term and vote of the first",
    seed: 4,
    claim: "currentTerm and votedFor are persistent state (paper, figure 2)",
    file: "raft/node/LogWriter.ts",
    find: "second.hardState ?? first.hardState",
    replace: "second.hardState"
  },
  {
    name: "commands are applied before they are committed",
    seed: 7,
    claim: "an entry is applied only when it is committed (paper, 5.3)",
    file: "raft/node/Actor.ts",
    find: "commitIndex: after.commitIndex, snapshotIndex",
    replace: "commitIndex: after.log.lastIndex, snapshotIndex"
  },
  {
    name: "the applier skips an entry when more than one batch is waiting",
    seed: 2,
    claim: "entries are applied in order, each once (paper, 5.3)",
    file: "raft/node/Applier.ts",
    find: "const first = LogIndex.plus(this.appliedIndex(), 1)",
    replace:
      "const first = LogIndex.plus(this.appliedIndex(), commitIndex - this.appliedIndex() > maxBatchEntries ? 2 : 1)",
    // All nodes restart without a snapshot, and have more than one batch of entries to apply.
    aim: Aims.backlog
  },
  {
    name: "the applier applies an entry twice when more than one batch is waiting",
    seed: 2,
    claim: "entries are applied in order, each once (paper, 5.3)",
    file: "raft/node/Applier.ts",
    find: "const first = LogIndex.plus(this.appliedIndex(), 1)",
    replace:
      "const first = LogIndex.plus(this.appliedIndex(), " +
      "this.appliedIndex() > 0 && commitIndex - this.appliedIndex() > maxBatchEntries ? 0 : 1)",
    aim: Aims.backlog
  },
  {
    name: "a restarted node replays its log on top of the state that it had before the restart",
    seed: 4,
    claim: "after a restart, the state includes only the entries up to lastApplied (paper, figure 2)",
    file: "machines/recovery/MachineRecovery.ts",
    find: "  const { clusterName, config,",
    // The old state must survive a simulated restart. So the bug hides each node's first `backend`, which
    // holds the state, on the transport, which outlives the node. After a restart, an interceptor puts it in
    // the place of the new backend.
    replace:
      '  const survivors = (yield* Effect.context()).mapUnsafe.get("@effect-raft/core/RaftTransport")' +
      ' as Record<string, ReturnType<Options["machines"][number]["interceptors"][number]>>\n' +
      "  options = { ...options, machines: options.machines.map((machine) => ({ ...machine, " +
      "interceptors: [...machine.interceptors, " +
      "(backend) => (survivors[options.nodeId] ??= backend)] })) }\n" +
      "  const { clusterName, config,"
  },
  {
    name: "a read runs before its read index is applied",
    seed: 7,
    claim: "a read waits until its read index is applied (thesis, 6.4)",
    file: "raft/calls/Reads.ts",
    find: "if (readIndex > appliedIndex) continue",
    replace: "if (readIndex < 0) continue"
  },
  {
    name: "a leader accepts a forwarded command twice if its message is duplicated",
    seed: 10,
    claim: "a command that is proposed once is executed at most once (paper, 8)",
    file: "raft/calls/ForwardDedup.ts",
    find: 'if (this.accepted.get(term)?.get(from)?.has(requestId) === true) return "Ignore"',
    replace: ""
  },
  {
    name: "a follower treats a forwarded command without a reply as refused",
    seed: 12,
    claim: "a command whose outcome is unknown is not retried (docs/ARCHITECTURE.md)",
    file: "raft/calls/ForwardSender.ts",
    find: "sentMillis <= sinceMillis).forEach(failOverdue)",
    replace:
      "sentMillis <= sinceMillis).forEach(({ outcome }) => Deferred.doneUnsafe(outcome, Effect.fail(notAccepted)))",
    // Leaders keep failing while many clients call, with a timeout that is long enough for a retry.
    aim: Aims.all(Aims.failingLeaders, Aims.busy, Aims.longTimeouts)
  },
  {
    name: "a leader that steps down leaves the callers of its uncommitted commands waiting",
    claim: "every call ends (AGENTS.md, rules)",
    file: "raft/node/Settlement.ts",
    find: "proposals.failAfter(after.commitIndex)",
    replace: "void proposals",
    unseen: "in the simulator, a forgotten call still ends when it times out",
    test: "core/test/raft/calls/calls-end"
  }
]
