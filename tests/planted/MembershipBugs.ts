/** Bugs in membership changes, leadership transfer and lease reads. */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const membershipBugs: ReadonlyArray<Bug> = [
  {
    name: "a learner is counted in the quorum",
    claim: "a non-voting member is not counted towards majorities (paper, 6; thesis, 4.2.1)",
    file: "raft/consensus/Quorum.ts",
    find: "voters: set.map(({ id }) => id).filter((id) => countsAsVoter(state, id)),",
    replace: "voters: [...set, ...state.membership.learners].map(({ id }) => id),",
    aim: Aims.reconfigured
  },
  {
    name: "a change is begun before the leader's first commit",
    claim:
      "a leader begins no change before an entry of its own term is committed (thesis, 4.1, note of 2015)",
    file: "raft/consensus/Reconfiguration.ts",
    find: "if (state.commitIndex < state.role.termStartIndex)",
    replace: "if (state.commitIndex < 0)",
    aim: Aims.reconfigured
  },
  {
    name: "two changes are in flight",
    seed: 2,
    claim: "a change begins when the one before it is committed (thesis, 4.1)",
    file: "raft/consensus/Reconfiguration.ts",
    find: 'index > state.commitIndex || membership._tag === "Joint"',
    replace: 'membership._tag === "Joint"',
    aim: Aims.reconfigured
  },
  {
    name: "a joint membership is left before it is committed",
    seed: 2,
    claim: "C-new may be appended once C-old,new is committed (paper, 6)",
    file: "raft/consensus/Reconfiguration.ts",
    find: '  context.emit({ _tag: "MembershipAppended", requestId, index, term: state.currentTerm })\n  return append(state, next, context)',
    replace:
      '  context.emit({ _tag: "MembershipAppended", requestId, index, term: state.currentTerm })\n' +
      "  const joint = append(state, next, context)\n" +
      '  return next._tag === "Joint" && isLeader(joint) ? append(joint, leaveJoint(next), context) : joint',
    aim: Aims.reconfigured
  },
  {
    name: "an election in a joint membership counts only the new voters",
    seed: 9,
    claim: "an election needs separate majorities of the old and the new configuration (paper, 6)",
    file: "raft/consensus/Quorum.ts",
    find: "Membership.votingSets(membership).every((set) => {",
    replace: "[membership.voters].every((set) => {"
  },
  {
    name: "an election in a joint membership asks only the new voters",
    seed: 359,
    claim: "an election needs separate majorities of the old and the new configuration (paper, 6)",
    file: "raft/consensus/Election.ts",
    find: "  const configuration = Configurations.attachedFor(",
    replace:
      '  if (state.membership._tag === "Joint" && !state.membership.voters.some(({ id }) => id === peer)) return undefined\n' +
      "  const configuration = Configurations.attachedFor("
  },
  {
    name: "a leader confirms reads without a round if there is one voter, even another node",
    seed: 102,
    claim: "a leader that is removing itself does not count itself in majorities (thesis, 4.2.2 and 6.4)",
    file: "raft/consensus/ReadIndex.ts",
    find: "  Quorum.reachedByMajority(state, (voter) =>",
    replace: "  state.membership.voters.length === 1 ? Infinity : Quorum.reachedByMajority(state, (voter) =>"
  },
  {
    name: "a configuration that is cut away stays in force",
    seed: 26,
    claim: "a server falls back to the configuration before, where an entry is removed (thesis, 4.1)",
    file: "raft/consensus/StableStorage.ts",
    find: "truncateFrom === undefined ? configurations : Configurations.truncateFrom(configurations, truncateFrom)",
    replace: "configurations",
    aim: Aims.reconfigured
  },
  {
    name: "a removed node stands for election",
    seed: 54,
    claim: "a server that is not part of its latest configuration starts no election (thesis, 4.2.2)",
    file: "raft/consensus/Election.ts",
    find: "if (!mayCampaign(state)) return waitWithoutLeader",
    replace: "if (state.membership.voters.length === 0) return waitWithoutLeader",
    aim: Aims.reconfigured
  },
  {
    name: "the vote of a node that was removed counts",
    seed: 43,
    claim: "a server that is not in the new configuration is not counted (thesis, 4.2.2)",
    file: "raft/consensus/Quorum.ts",
    find: "const granted = set.filter(({ id }) => votes.get(id) === true).length",
    replace: "const granted = Array.from(votes.values()).filter((isGranted) => isGranted).length",
    aim: Aims.reconfigured
  },
  {
    name: "a transfer never gives up",
    seed: 8,
    claim: "a transfer that is not done within an election timeout is abandoned (thesis, 3.10)",
    file: "raft/consensus/LeadershipTransfer.ts",
    find: "return isLastHeartbeat ? abort(state, role, role.transfer, context.emit) : state",
    replace:
      "return isLastHeartbeat && role.transfer.to === state.self ? abort(state, role, role.transfer, context.emit) : state",
    aim: Aims.reconfigured
  },
  {
    name: "a node takes its members from its options",
    claim:
      "the members come from the log, their addresses from the options (docs/decisions/cluster-identity.md)",
    file: "raft/node/Recovery.ts",
    find: "withCluster(initial, identity.cluster)",
    replace:
      "withCluster({ ...initial, configurations: { ...initial.configurations, first: { ...initial.configurations.first, membership } } }, { ...identity.cluster, membership })",
    aim: Aims.mistold
  },
  {
    name: "stores: the acknowledgements of any store count",
    claim: "a voter is a node id together with a store (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/Quorum.ts",
    find: ".filter((id) => countsAsVoter(state, id)),",
    replace: ",",
    aim: Aims.emptied
  },
  {
    name: "stores: the vote of any store counts",
    claim:
      "a different store has forgotten the voter's votes and entries (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/Election.ts",
    find: "withVote(role.votes, id, granted && isVoter)",
    replace: "withVote(role.votes, id, granted)",
    aim: Aims.emptied
  },
  {
    name: "stores: a leader keeps the progress of a store that was replaced",
    seed: 23,
    claim: "progress belongs to a store (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/Reconfiguration.ts",
    find: "return resetProgress(next, [peer], context)",
    replace: "return next",
    aim: Aims.emptied
  },
  {
    name: "stores: a vote is repeated for another store of the candidate",
    claim: "a server votes for at most one candidate in a term (paper, 5.2)",
    file: "raft/consensus/Election.ts",
    find: " && state.votedForStoreId === candidateStoreId",
    replace: "",
    unseen: "both stores of one node would have to stand for election in the same term",
    test: "core/test/raft/consensus/stores",
    title: "only for the same store"
  },
  {
    name: "stores: emptied members create a cluster although they have met one",
    claim: "once a node has met a created cluster, it only joins (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/ClusterCreation.ts",
    find: "if (creation.hasMetCluster) return undefined",
    replace: "",
    unseen: "one bootstrap member always keeps its data",
    test: "core/test/raft/peers/identity",
    title: "once they have met a member"
  },
  {
    name: "a lease makes no allowance for clocks",
    seed: 6,
    claim: "a lease relies on a bound on clock drift across servers (thesis, 6.4.1)",
    file: "raft/consensus/Lease.ts",
    find: "electionTimeoutMillis * (1 - maxClockDriftPercent / 100)",
    replace: "electionTimeoutMillis",
    aim: Aims.all(Aims.drifting, Aims.busy)
  }
]
