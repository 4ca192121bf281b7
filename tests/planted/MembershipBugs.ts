/** Bugs in membership changes, leadership transfer and lease reads. */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const membershipBugs: ReadonlyArray<Bug> = [
  {
    name: "a learner is counted in the quorum",
    claim: "a non-voting member is not counted towards majorities (paper, 6; thesis, 4.2.1)",
    file: "raft/consensus/Quorum.ts",
    find: "held = reachedByMajority(Membership.votingSets(state.membership), (voter) =>",
    replace:
      "held = reachedByMajority(Membership.votingSets(state.membership).map((set) => [...set, ...state.membership.learners.map(({ id }) => id)]), (voter) =>",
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
    find: 'return index > state.commitIndex ? { _tag: "ChangeInFlight", index } : undefined',
    replace: "return undefined",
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
    claim: "a server that is not in the new configuration is not counted (thesis, 4.2.2)",
    file: "raft/consensus/Quorum.ts",
    find: "const granted = set.filter((voter) => votes.get(voter) === true).length",
    replace: "const granted = Array.from(votes.values()).filter((isGranted) => isGranted).length",
    aim: Aims.reconfigured
  },
  {
    name: "a transfer never gives up",
    seed: 8,
    claim: "a transfer that is not done within an election timeout is abandoned (thesis, 3.10)",
    file: "raft/consensus/LeadershipTransfer.ts",
    find: "return isLast ? abort(state, role, role.transfer, context.emit) : state",
    replace:
      "return isLast && role.transfer.to === state.self ? abort(state, role, role.transfer, context.emit) : state",
    aim: Aims.reconfigured
  },
  {
    name: "a node takes its members from its options",
    claim:
      "the members come from the log, their addresses from the options (docs/decisions/cluster-identity.md)",
    file: "raft/node/Recovery.ts",
    find: "membership: store.recovered.identity?.cluster?.membership ?? membership,",
    replace: "membership,",
    aim: Aims.mistold
  },
  {
    name: "a voter that has lost its data is heard",
    claim: "it has forgotten its votes and its log (docs/decisions/cluster-identity.md)",
    file: "raft/peers/Handshakes.ts",
    find: 'Membership.isVoter(membership, peer)))\n    return "Voter"',
    replace: 'Membership.isVoter(membership, peer)))\n    return "Learner"',
    aim: Aims.emptied
  },
  {
    name: "a voter that has lost its data is heard before its demotion is committed",
    seed: 22,
    claim: "a configuration that is not committed may be cut away (thesis, 4.1)",
    file: "raft/peers/Handshakes.ts",
    find: "if (lastCommittedAndLater(state).some(({ membership }) => Membership.isVoter(membership, peer)))",
    replace: "if (Membership.isVoter(state.membership, peer))",
    aim: Aims.emptied
  },
  {
    name: "a node that lost its data votes before it has the log again",
    seed: 146,
    claim:
      "it is a voter by the beginning of the log, and has forgotten what it acknowledged (docs/decisions/cluster-identity.md)",
    file: "raft/consensus/Election.ts",
    find: "log.lastIndex >= joinedIndex",
    replace: "log.lastIndex >= joinedIndex - joinedIndex",
    aim: Aims.emptied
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
