/**
 * Planted bugs in membership changes, leadership transfer and lease reads. `Bug.ts` explains the fields of a
 * planted bug. In a claim, "paper, 6" means section 6 of the Raft paper, and "thesis" is Ongaro's
 * dissertation.
 *
 * Most of them need particular faults, which an _aim_ puts into the simulator's random plans.
 * `Aims.reconfigured` keeps changing the members while leaders fail, and `Aims.lostDisks` also makes members
 * lose their data.
 *
 * The bugs whose names begin with "stores:" are about such members. A node's _store_ is one data directory,
 * which has a random id. A voter is a node id together with a store id, so a node that restarts with an empty
 * directory must not count as the voter that it was.
 */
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
    name: "a leader begins a membership change before its first commit",
    claim: "a leader first commits an entry of its own term (thesis, 4.1, and the fix of 2015)",
    file: "raft/consensus/Reconfiguration.ts",
    find: "if (state.commitIndex < state.role.termStartIndex)",
    replace: "if (state.commitIndex < 0)",
    aim: Aims.reconfigured
  },
  {
    name: "two membership changes are in flight",
    seed: 2,
    claim: "a change begins only when the one before it is committed (thesis, 4.1)",
    file: "raft/consensus/Reconfiguration.ts",
    find: 'index > state.commitIndex || membership._tag === "Joint"',
    replace: 'membership._tag === "Joint"',
    aim: Aims.reconfigured
  },
  {
    name: "a joint membership is left before it is committed",
    seed: 2,
    claim: "the new configuration is appended only when the joint one is committed (paper, 6)",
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
    seed: 83,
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
    name: "a leader confirms reads by itself although the only voter is another node",
    seed: 102,
    claim: "a leader that is removing itself does not count itself in majorities (thesis, 4.2.2 and 6.4)",
    file: "raft/consensus/ReadIndex.ts",
    find: "  Quorum.reachedByMajority(state, (voter) =>",
    // `Infinity` means that a majority has confirmed every round of heartbeats, including future ones.
    replace: "  state.membership.voters.length === 1 ? Infinity : Quorum.reachedByMajority(state, (voter) =>"
  },
  {
    name: "a configuration stays in effect after its entry is truncated",
    seed: 26,
    claim: "if a configuration's entry is removed, a server falls back to the previous one (thesis, 4.1)",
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
    name: "a leadership transfer never times out",
    seed: 8,
    claim: "a transfer that is not done within an election timeout is abandoned (thesis, 3.10)",
    file: "raft/consensus/LeadershipTransfer.ts",
    find: "return isLastHeartbeat ? abort(state, role, role.transfer, context.emit) : state",
    // A leader never transfers to itself, so the added condition is always false.
    replace:
      "return isLastHeartbeat && role.transfer.to === state.self ? abort(state, role, role.transfer, context.emit) : state",
    aim: Aims.reconfigured
  },
  {
    name: "a restarted node takes its members from its options instead of its log",
    claim: "the options give only the addresses of the log's members (docs/decisions/cluster-identity.md)",
    file: "raft/node/Recovery.ts",
    find: "withCluster(initial, identity.cluster)",
    // `membership` comes from the options. It replaces the stored members in both arguments.
    replace:
      "withCluster(" +
      "{ ...initial, configurations: " +
      "{ ...initial.configurations, first: { ...initial.configurations.first, membership } } }, " +
      "{ ...identity.cluster, membership })",
    // Nodes restart with options that name other members than their logs do.
    aim: Aims.wrongMemberOptions
  },
  {
    name: "stores: a voter's acknowledgements count although it has a different store",
    claim: "a voter is a node id together with a store (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/Quorum.ts",
    find: ".filter((id) => countsAsVoter(state, id)),",
    replace: ",",
    aim: Aims.lostDisks
  },
  {
    name: "stores: a voter's vote counts although it has a different store",
    claim: "a different store lacks the voter's votes and entries (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/Election.ts",
    find: "withVote(role.votes, id, granted && isVoter)",
    replace: "withVote(role.votes, id, granted)",
    aim: Aims.lostDisks
  },
  {
    name: "stores: a leader keeps the progress of a store that was replaced",
    seed: 23,
    claim:
      "what a leader knows about a peer's log holds for one store only (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/Reconfiguration.ts",
    find: "return resetProgress(next, [peer], context)",
    replace: "return next",
    aim: Aims.lostDisks
  },
  {
    name: "stores: a node votes again for a candidate that now has a different store",
    claim: "a server votes for at most one candidate in a term (paper, 5.2)",
    file: "raft/consensus/Election.ts",
    find: " && state.votedForStoreId === candidateStoreId",
    replace: "",
    unseen: "one node would have to stand for election twice in one term, with two different stores",
    test: "core/test/raft/consensus/stores",
    title: "only for the same store"
  },
  {
    name: "stores: emptied members create a new cluster although they have met the existing one",
    claim: "a node that has met an existing cluster never creates one (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/ClusterCreation.ts",
    find: "if (creation.hasMetCluster) return undefined",
    replace: "",
    unseen: "the simulator always lets one bootstrap member keep its data",
    test: "core/test/raft/peers/identity",
    title: "once they have met a member"
  },
  {
    name: "a leader's lease makes no allowance for clock drift",
    seed: 6,
    claim: "a lease relies on a bound on clock drift across servers (thesis, 6.4.1)",
    file: "raft/consensus/Lease.ts",
    find: "electionTimeoutMillis * (1 - maxClockDriftPercent / 100)",
    replace: "electionTimeoutMillis",
    aim: Aims.all(Aims.drifting, Aims.busy)
  },
  {
    name: "a node still misses a bootstrap member after the cluster was created",
    claim: "no bootstrap member is missing once the cluster exists (the module Bootstrap)",
    file: "raft/peers/Bootstrap.ts",
    find: "isCreated() || metCluster.isOpen() ? []",
    replace: "metCluster.isOpen() ? []",
    unseen: "only the status and the health check show the missing members",
    test: "core/test/raft/peers/identity",
    title: "reports no missing member"
  }
]
