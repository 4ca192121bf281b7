/**
 * The members of a cluster, and changes to them (paper, section 6; thesis, chapter 4).
 *
 * A membership is a log entry that takes effect on a node as soon as it is in the node's log, committed or
 * not.
 *
 * @since 0.1.0
 */
export {
  allMembers,
  Learner,
  Member,
  Membership,
  MembershipChange,
  MembershipRejection,
  ofVoters,
  PeerAddress,
  Voter
} from "./internal/raft/model/Membership.ts"
