/**
 * The members of a cluster (paper, section 6; thesis, chapter 4).
 *
 * A membership is a log entry that takes effect on a node as soon as it is in the node's log, committed or
 * not. `Joint` is the transitional form C-old,new, in which both sets of voters must agree.
 */
import * as Schema from "effect/Schema"
import { LogIndex } from "./LogIndex.ts"
import * as NodeId from "./NodeId.ts"
import { Term } from "./Term.ts"

/**
 * The address at which a member listens for its peers, in the transport's format ("127.0.0.1:7001").
 *
 * @since 0.1.0
 * @category models
 */
export const PeerAddress = Schema.String
export type PeerAddress = typeof PeerAddress.Type

/**
 * A member and its address.
 *
 * @since 0.1.0
 * @category models
 */
export const Member = Schema.Struct({ id: NodeId.NodeId, address: PeerAddress })
export type Member = typeof Member.Type

/**
 * A member whose vote counts. To Raft, a server is a node id together with a store: a node that comes back
 * with a different store, empty or old, lacks this voter's votes and entries, and does not count toward a
 * quorum until it is promoted with that store.
 *
 * @since 0.1.0
 * @category models
 */
export const Voter = Schema.Struct({
  ...Member.fields,
  /** Absent only while the cluster is being created, when the members' stores are not known yet. */
  storeId: Schema.optionalKey(NodeId.StoreId)
})
export type Voter = typeof Voter.Type

/**
 * A member that receives the log but whose vote does not count. It still answers vote requests, because the
 * candidate may consider it a voter.
 *
 * @since 0.1.0
 * @category models
 */
export const Learner = Schema.Struct({
  ...Member.fields,
  /**
   * Whether the leader makes it a voter as soon as it has caught up. Otherwise an operator must promote it.
   */
  autoPromote: Schema.optionalKey(Schema.Boolean)
})
export type Learner = typeof Learner.Type

const shared = {
  voters: Schema.Array(Voter),
  learners: Schema.Array(Learner)
}

/**
 * The members of the cluster. `Simple` is the normal form. `Joint` is used during the transition between two
 * sets of voters: `outgoing` is the old set, and `voters` is the new one.
 *
 * @since 0.1.0
 * @category models
 */
export const Membership = Schema.TaggedUnion({
  Simple: shared,
  Joint: { ...shared, outgoing: Schema.Array(Voter) }
})
export type Membership = typeof Membership.Type

/** A membership and the index of its entry; 0 for the initial membership. */
export const Configuration = Schema.Struct({ index: LogIndex, membership: Membership })
export type Configuration = typeof Configuration.Type

/**
 * The initial membership of a new cluster.
 *
 * @since 0.1.0
 * @category constructors
 */
export const ofVoters = (voters: Readonly<Record<string, PeerAddress>>): Membership => ({
  _tag: "Simple",
  voters: Object.entries(voters).map(([id, address]) => ({ id: NodeId.NodeId.make(id), address })),
  learners: []
})

/** The membership of a node that has not joined a cluster yet. Without voters it starts no elections. */
export const none: Membership = { _tag: "Simple", voters: [], learners: [] }

/**
 * All members, without duplicates: the voters of both sets, and the learners.
 *
 * @since 0.1.0
 * @category functions
 */
export const allMembers = (membership: Membership): ReadonlyArray<Member> => {
  const byId = new Map<NodeId.NodeId, Member>()
  for (const member of [...outgoingOf(membership), ...membership.voters, ...membership.learners]) {
    byId.set(member.id, member)
  }
  return Array.from(byId.values())
}

const outgoingOf = (membership: Membership): ReadonlyArray<Voter> =>
  membership._tag === "Joint" ? membership.outgoing : []

/**
 * The sets of voters, each of which needs its own majority: one, or two in a joint membership.
 *
 * @since 0.1.0
 * @category functions
 */
export const votingSets = (membership: Membership): ReadonlyArray<ReadonlyArray<Voter>> =>
  membership._tag === "Joint" ? [membership.voters, membership.outgoing] : [membership.voters]

/** The voters of both sets, without duplicates, sorted by id. */
export const sortedVoterIds = (membership: Membership): ReadonlyArray<NodeId.NodeId> => {
  let voters = knownVotersByName.get(membership)
  if (voters === undefined) {
    voters = Array.from(new Set(votingSets(membership).flatMap((set) => set.map(({ id }) => id)))).sort()
    knownVotersByName.set(membership, voters)
  }
  return voters
}

/** Cached, because a follower needs it for every message from its leader. */
const knownVotersByName = new WeakMap<Membership, ReadonlyArray<NodeId.NodeId>>()

/**
 * The voter with this id, in either set. An id has the same store in both.
 *
 * @since 0.1.0
 * @category functions
 */
export const findVoter = (membership: Membership, id: NodeId.NodeId): Voter | undefined =>
  membership.voters.find((voter) => voter.id === id) ??
  outgoingOf(membership).find((voter) => voter.id === id)

/**
 * Whether a voter has this id, regardless of which store the node is running with.
 *
 * @since 0.1.0
 * @category functions
 */
export const isVoter = (membership: Membership, id: NodeId.NodeId): boolean =>
  sortedVoterIds(membership).includes(id)

/**
 * Whether `id` is a voter or a learner.
 *
 * @since 0.1.0
 * @category functions
 */
export const isMember = (membership: Membership, id: NodeId.NodeId): boolean =>
  isVoter(membership, id) || membership.learners.some((learner) => learner.id === id)

/**
 * Whether two memberships are equal.
 *
 * @since 0.1.0
 * @category functions
 */
export const isSame: (one: Membership, other: Membership) => boolean = Schema.toEquivalence(Membership)

const codec = Schema.fromJsonString(Schema.toCodecJson(Membership))
const encodeJson = Schema.encodeSync(codec)
const decodeJson = Schema.decodeSync(codec)

/** Encodes a configuration entry as JSON in UTF-8, which an operator can read in the log. */
export const toPayload = (membership: Membership): Uint8Array => {
  let payload = payloads.get(membership)
  if (payload === undefined)
    payloads.set(membership, (payload = new TextEncoder().encode(encodeJson(membership))))
  return payload
}

/** Cached, because a node sends the same membership to each peer several times. */
const payloads = new WeakMap<Membership, Uint8Array>()

/** Whether a payload is a valid configuration with at least one voter. */
export const isReadable = (payload: Uint8Array): boolean => {
  try {
    return fromPayload(payload).voters.length > 0
  } catch {
    return false
  }
}

/**
 * Decodes a configuration entry; throws a `SchemaError` if it is invalid.
 *
 * @since 0.1.0
 * @category encoding
 */
export const fromPayload = (payload: Uint8Array): Membership => decodeJson(new TextDecoder().decode(payload))

/**
 * A membership change. It contains only what should change, not the resulting membership, so that concurrent
 * changes by two operators do not undo each other. The leader decides whether it needs one step or a joint
 * membership (paper, section 6; thesis, chapter 4).
 *
 * @since 0.1.0
 * @category models
 */
export const MembershipChange = Schema.TaggedUnion({
  /**
   * Adds a node that receives the log but does not vote. With `autoPromote` it becomes a voter when it has
   * caught up.
   */
  AddLearner: {
    nodeId: NodeId.NodeId,
    address: PeerAddress,
    autoPromote: Schema.optionalKey(Schema.Boolean)
  },
  /** Makes a learner a voter. It must have caught up. */
  Promote: { nodeId: NodeId.NodeId },
  /**
   * Makes a voter a learner. With `autoPromote` it becomes a voter again once it has caught up, with
   * whichever store it has by then. With `storeId`, the change is rejected unless the voter still has that
   * store.
   */
  Demote: {
    nodeId: NodeId.NodeId,
    autoPromote: Schema.optionalKey(Schema.Boolean),
    storeId: Schema.optionalKey(NodeId.StoreId)
  },
  /** Removes a voter or a learner. */
  Remove: { nodeId: NodeId.NodeId },
  /**
   * Makes exactly these members the voters, and removes all other voters. The change is rejected unless
   * `mayRemove` names every voter to be removed, so that it never removes a voter that the caller has
   * forgotten, or that was added in the meantime.
   */
  ReplaceVoters: {
    voters: Schema.Array(NodeId.NodeId),
    mayRemove: Schema.optionalKey(Schema.Array(NodeId.NodeId))
  },
  /** Changes the address of a member. */
  Move: { nodeId: NodeId.NodeId, address: PeerAddress }
})
export type MembershipChange = typeof MembershipChange.Type

/**
 * Why a change was rejected. The membership is unchanged.
 *
 * @since 0.1.0
 * @category models
 */
export const MembershipRejection = Schema.TaggedUnion({
  /** Another change is still in progress. Its entry is at `index`. */
  ChangeInFlight: { index: LogIndex },
  /** The leader is new and has not committed an entry of its own term yet. */
  NothingCommittedYet: { term: Term },
  /** The leader is transferring leadership. */
  TransferInProgress: { to: NodeId.NodeId },
  AlreadyMember: { nodeId: NodeId.NodeId },
  AlreadyVoter: { nodeId: NodeId.NodeId },
  AlreadyLearner: { nodeId: NodeId.NodeId },
  NotAMember: { nodeId: NodeId.NodeId },
  /** The member `by` already has this address. */
  AddressTaken: { address: PeerAddress, by: NodeId.NodeId },
  /** The transport cannot parse the address. */
  InvalidAddress: { address: PeerAddress, detail: Schema.String },
  NamedTwice: { nodeId: NodeId.NodeId },
  /** `ReplaceVoters` would remove these voters, but its `mayRemove` does not name them. */
  RemovalNotNamed: { nodeIds: Schema.Array(NodeId.NodeId) },
  NoVoterLeft: {},
  NothingToChange: {},
  /** The new voter's log matches only up to `matchIndex`, as far as the leader knows, or it is not ready. */
  LearnerLags: { nodeId: NodeId.NodeId, matchIndex: LogIndex, commitIndex: LogIndex },
  /**
   * The new voter gets no entries, because it and the leader reject each other's connections. Waiting does
   * not help.
   */
  LearnerRejected: { nodeId: NodeId.NodeId, detail: Schema.String },
  /** The leader can reach only the new voters in `reachable`, and they do not form a majority. */
  QuorumUnreachable: { voters: Schema.Array(NodeId.NodeId), reachable: Schema.Array(NodeId.NodeId) },
  /** The autopilot would undo the change. */
  Vetoed: { detail: Schema.String }
})
export type MembershipRejection = typeof MembershipRejection.Type

/** Describes a rejection and what to do about it. */
export const describe: (rejection: MembershipRejection) => string = MembershipRejection.match({
  ChangeInFlight: ({ index }) =>
    `another change, at index ${index}, is not complete; try again when the status shows no joint or uncommitted membership`,
  NothingCommittedYet: ({ term }) =>
    `the leader has not committed an entry of its term ${term} yet; try again in a moment`,
  TransferInProgress: ({ to }) => `the leader is transferring leadership to ${to}; ask the next leader`,
  AlreadyMember: ({ nodeId }) => `${nodeId} is already a member`,
  AlreadyVoter: ({ nodeId }) => `${nodeId} is already a voter`,
  AlreadyLearner: ({ nodeId }) => `${nodeId} is already a learner`,
  NotAMember: ({ nodeId }) =>
    `${nodeId} is not a member: it has been removed, or was never added. The status shows the members`,
  AddressTaken: ({ address, by }) =>
    `${by} already has the address ${address}; every member needs its own address`,
  InvalidAddress: ({ address, detail }) => `invalid address "${address}": ${detail}`,
  NamedTwice: ({ nodeId }) => `${nodeId} is listed twice`,
  RemovalNotNamed: ({ nodeIds }) =>
    `it would also remove ${nodeIds.join(", ")}; the status shows the current members. ` +
    "List each voter that should stay, and name each one that should leave in mayRemove (docs/guides/operate/members.md)",
  NoVoterLeft: () => "there would be no voter left",
  NothingToChange: () => "the membership would not change",
  LearnerLags: ({ nodeId, matchIndex, commitIndex }) => {
    if (matchIndex === 0)
      return (
        `${nodeId} has received none of the log. Unless it is still copying a snapshot, check that it is running, ` +
        "that it was started to join, and that the leader can reach its address; then try again"
      )
    return matchIndex < commitIndex
      ? `${nodeId} has the log only up to ${matchIndex}, but ${commitIndex} is committed; try again when it has caught up`
      : `${nodeId} has the log, but is not responding or has not passed its state check; try again when it is ready`
  },
  LearnerRejected: ({ nodeId, detail }) =>
    `${nodeId} cannot become a voter, because it is not receiving data: ${detail}`,
  QuorumUnreachable: ({ voters, reachable }) =>
    `of the voters ${voters.join(", ")}, the leader can reach ${reachable.length === 0 ? "none" : `only ${reachable.join(", ")}`}: nothing could be committed`,
  Vetoed: ({ detail }) => detail
})

/**
 * The record of a membership that an operator has forced. When a majority of the voters is permanently lost,
 * no membership change can be committed. An operator can then write one into the log of a stopped survivor.
 * It is a normal configuration entry with this record in its payload.
 */
export const MembershipRecovery = Schema.Struct({
  /** The operator's clock, in milliseconds since the epoch. */
  atMillis: Schema.Natural,
  /** The previous membership; `null` if the log did not contain one. */
  previous: Schema.NullOr(Membership),
  /** The node on which the log was changed. */
  by: NodeId.NodeId,
  /**
   * The index after which the log continues, above every index that the lost cluster issued
   * (`machines/recovery/ForcedRecovery`).
   */
  continuesAfter: LogIndex
})
export type MembershipRecovery = typeof MembershipRecovery.Type

const recordKey = "recovery"
const Carrier = Schema.Struct({ [recordKey]: Schema.optionalKey(MembershipRecovery) })
const encodeMembership = Schema.encodeSync(Schema.toCodecJson(Membership))
const encodeCarrier = Schema.encodeSync(Schema.toCodecJson(Carrier))
const decodeCarrier = Schema.decodeSync(Schema.fromJsonString(Schema.toCodecJson(Carrier)))

/**
 * Encodes a forced configuration entry. `fromPayload` decodes its members.
 *
 * @since 0.1.0
 * @category encoding
 */
export const toRecoveryPayload = (membership: Membership, recovery: MembershipRecovery): Uint8Array => {
  const fields = [encodeMembership(membership), encodeCarrier({ [recordKey]: recovery })]
  return new TextEncoder().encode(JSON.stringify(Object.assign({}, ...fields)))
}

/** The record in a configuration entry, if it was forced. */
export const recoveryFromPayload = (payload: Uint8Array): MembershipRecovery | undefined =>
  decodeCarrier(new TextDecoder().decode(payload))[recordKey]
