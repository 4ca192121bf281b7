/**
 * Bugs in the shipped node around the rules: the actor, the log writer, the applier, the passing on of
 * commands. The rule tests and the scripts cannot see them; whole clusters must.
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
    name: "a write is told before it has ended",
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/node/LogWriter.ts",
    find: "yield* store.write(mergeAll(waiting))",
    replace:
      'mailbox.post({ ...waiting.at(-1)!, _tag: "Persisted" })\n    yield* store.write(mergeAll(waiting))'
  },
  {
    name: "only the first of the waiting writes is written",
    claim: "servers update stable storage before they respond (paper, figure 2)",
    file: "raft/node/LogWriter.ts",
    find: "yield* store.write(mergeAll(waiting))",
    replace: "yield* store.write(waiting[0])",
    aim: Aims.slowDisks
  },
  {
    name: "a failed write is taken for done",
    claim: "a node whose disk failed stops (docs/ARCHITECTURE.md)",
    file: "raft/node/LogWriter.ts",
    find: "yield* store.write(mergeAll(waiting))",
    replace: "yield* Effect.ignore(store.write(mergeAll(waiting)))"
  },
  {
    name: "two writes made one lose a truncation",
    seed: 64,
    claim: "an existing entry that conflicts is deleted with all that follow it (paper, 5.3)",
    file: "raft/node/LogWriter.ts",
    find: "mayCutStoredEntries && cut < (first.truncateFrom ?? Infinity) ? cut : first.truncateFrom",
    replace: "first.truncateFrom"
  },
  {
    name: "two writes made one lose term and vote",
    seed: 4,
    claim: "currentTerm and votedFor are persistent state (paper, figure 2)",
    file: "raft/node/LogWriter.ts",
    find: "second.hardState ?? first.hardState",
    replace: "second.hardState"
  },
  {
    name: "commands are applied before they are committed",
    seed: 7,
    claim: "an entry is applied once it is safe to (paper, 5.3)",
    file: "raft/node/Actor.ts",
    find: "commitIndex: after.commitIndex, snapshotIndex",
    replace: "commitIndex: after.log.lastIndex, snapshotIndex"
  },
  {
    name: "the applier leaves out an entry between two portions",
    seed: 2,
    claim: "entries are applied in order, each once (paper, 5.3)",
    file: "raft/node/Applier.ts",
    find: "const first = LogIndex.plus(this.appliedIndex(), 1)",
    replace:
      "const first = LogIndex.plus(this.appliedIndex(), commitIndex - this.appliedIndex() > maxBatchEntries ? 2 : 1)",
    aim: Aims.backlog
  },
  {
    name: "the applier applies an entry again between two portions",
    seed: 2,
    claim: "entries are applied in order, each once (paper, 5.3)",
    file: "raft/node/Applier.ts",
    find: "const first = LogIndex.plus(this.appliedIndex(), 1)",
    replace:
      "const first = LogIndex.plus(this.appliedIndex(), this.appliedIndex() > 0 && commitIndex - this.appliedIndex() > maxBatchEntries ? 0 : 1)",
    aim: Aims.backlog
  },
  {
    name: "a restarted node applies its log to the state from before",
    seed: 4,
    claim: "a restarted machine begins where lastApplied says (paper, figure 2)",
    file: "machines/recovery/MachineRecovery.ts",
    find: "  const { clusterName, config,",
    replace:
      '  const survivors = (yield* Effect.context()).mapUnsafe.get("@effect-raft/core/RaftTransport") as Record<string, ReturnType<Options["machines"][number]["interceptors"][number]>>\n  options = { ...options, machines: options.machines.map((machine) => ({ ...machine, interceptors: [...machine.interceptors, (backend) => (survivors[options.nodeId] ??= backend)] })) }\n  const { clusterName, config,'
  },
  {
    name: "a read runs before the state is fresh enough",
    seed: 7,
    claim: "a read waits until its read index is applied (thesis, 6.4)",
    file: "raft/calls/Reads.ts",
    find: "if (readIndex > appliedIndex) continue",
    replace: "if (readIndex < 0) continue"
  },
  {
    name: "a forwarded command that arrives twice is taken twice",
    seed: 10,
    claim: "a command that is proposed once is executed at most once (paper, 8)",
    file: "raft/calls/ForwardDedup.ts",
    find: 'if (this.accepted.get(term)?.get(from)?.has(requestId) === true) return "Ignore"',
    replace: ""
  },
  {
    name: "a leader's silence is taken for a refusal",
    seed: 12,
    claim: "a command of which nothing is known is not tried again (docs/ARCHITECTURE.md)",
    file: "raft/calls/ForwardSender.ts",
    find: "sentMillis <= sinceMillis).forEach(failOverdue)",
    replace:
      "sentMillis <= sinceMillis).forEach(({ outcome }) => Deferred.doneUnsafe(outcome, Effect.fail(notAccepted)))",
    aim: Aims.all(Aims.usurped, Aims.busy, Aims.patient)
  },
  {
    name: "callers are forgotten when the leader steps down",
    test: "core/test/raft/calls/calls-end",
    claim: "every call ends (AGENTS.md, rules)",
    file: "raft/node/Settlement.ts",
    find: "proposals.failAfter(after.commitIndex)",
    replace: "void proposals",
    unseen: "a call that is forgotten ends with its timeout; calls-end.test.ts sees it"
  }
]
