/** Bugs by which a planned operation fails a call, although nothing is lost or applied twice. */
import type { Bug } from "./Bug.ts"

const common = {
  claim: "a planned operation fails no call (docs/guides/operate/run-a-cluster.md)",
  unseen: "the simulator accepts a call whose outcome is unknown",
  test: "node/test/planned-operations"
}

export const plannedBugs: ReadonlyArray<Bug> = [
  {
    ...common,
    name: "planned: a node stops while its forwarded commands have no reply",
    file: "raft/node/RaftCalls.ts",
    find: "yield* forwarder.finish(refusal)",
    replace: "",
    title: "a restart of the follower"
  },
  {
    ...common,
    name: "planned: a stopped node closes its connections without evicting its clients",
    file: "service/ports/MemoryClientTransport.ts",
    find: "isEvicted: unanswered === 0",
    replace: "isEvicted: false",
    title: "a restart of the follower"
  },
  {
    ...common,
    name: "planned: a leader accepts commands after its own removal",
    file: "raft/consensus/Replication.ts",
    find: "!countsAsVoter(state, state.self)",
    replace: "false",
    title: "the removal of the leader"
  },
  {
    ...common,
    name: "planned: a removed node keeps trying to report its jobs",
    file: "machines/schedule/ItemProposals.ts",
    find: "!Removal.isRemoved(node.state())",
    replace: "true",
    title: "the removal of the leader"
  },
  {
    ...common,
    name: "planned: a follower forwards commands after its own removal",
    file: "raft/calls/ForwardSender.ts",
    find: " || options.isLeaving()",
    replace: "",
    test: "core/test/service/layers/removed-node",
    title: "a removed follower"
  },
  {
    ...common,
    name: "planned: a stop does not wait for the SQL commands in the log",
    file: "machines/database/Batch.ts",
    find: "proposal.onWait && (() => {})",
    replace: "proposal.onWait && undefined",
    title: "with one voter"
  },
  {
    ...common,
    name: "planned: a stop drops the replies of SQL commands that it has waited for",
    file: "machines/database/Evaluator.ts",
    find: "onOutcome(position, entry.outcome as Outcome<Reply>)",
    replace: "void position",
    title: "with one voter"
  },
  {
    ...common,
    name: "planned: a leader stops right after its transfer",
    package: "node",
    file: "Launch.ts",
    find: "Effect.sleep(timeoutMillis / 5)",
    replace: "Effect.void",
    title: "a restart of the leader"
  },
  {
    ...common,
    name: "planned: a follower begins to forward to a silent leader",
    claim:
      "a command that begins during a failover waits for the next leader (docs/reference/client-protocol.md)",
    file: "service/server/Redirects.ts",
    find: "isSilent || ",
    replace: "",
    test: "core/test/service/server/forwarding",
    title: "is refused again"
  },
  {
    ...common,
    name: "planned: a leader gives up a transfer while its target stores its vote",
    file: "raft/consensus/LeadershipTransfer.ts",
    find: "const isFirstSend = timeoutNowHeartbeat === notSentYet",
    replace: "const isFirstSend = timeoutNowHeartbeat < notSentYet",
    test: "core/test/raft/node/leadership-transfer",
    title: "disks that take 200 ms"
  },
  {
    ...common,
    name: "planned: on slow disks, a silent target blocks writes for many election timeouts",
    file: "raft/consensus/LeadershipTransfer.ts",
    find: "2 * state.config.electionTimeoutMillis",
    replace: "Infinity",
    test: "core/test/raft/consensus/leadership-transfer",
    title: "at most two election timeouts"
  },
  {
    ...common,
    name: "planned: a new leader transfers to a preferred voter that is replaying",
    file: "raft/consensus/LeadershipTransfer.ts",
    find: "appliedIndex >= voter.firstAppliedIndex",
    replace: "appliedIndex >= 0 * voter.firstAppliedIndex",
    test: "core/test/raft/consensus/preferred-leader",
    title: "passes over a voter that is replaying"
  },
  {
    name: "planned: a pause of the leader ends an operator's override",
    claim: "a manual transfer overrides the preference (docs/reference/operating.md)",
    unseen: "the simulator accepts any leader",
    file: "raft/consensus/Pauses.ts",
    find: "moved(voter.roundMillis)",
    replace: "voter.roundMillis",
    test: "core/test/raft/consensus/preferred-leader",
    title: "after a pause of its own process"
  }
]
