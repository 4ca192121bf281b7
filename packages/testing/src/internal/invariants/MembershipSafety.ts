/**
 * The invariants about a cluster's members: Membership Safety and Snapshot Membership. `Invariants` creates
 * each of them once for a test cluster, and shows it every node's start and every turn (batch of events). An
 * invariant throws a `Violation` as soon as its property does not hold.
 *
 * A _configuration_ is a membership together with its log index. A node has the configuration `first`, which
 * comes from its snapshot or is the initial membership, and the `later` ones in its log. A voter is a node id
 * together with a _store id_, which identifies the node's data directory.
 */
import { Configurations, Membership, type NodeState } from "@effect-raft/core/unstable"
import type { LogEntry, LogIndex } from "@effect-raft/core/LogEntry"
import type { Voter } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import { type Invariant, Violation } from "./Invariant.ts"

/**
 * Membership Safety: a membership change never allows two disjoint majorities (Raft paper, section 6; thesis,
 * section 4.1). The conditions that ensure this are checked one by one:
 *
 * - A node starts with the members that were committed.
 * - A log has at most one uncommitted configuration.
 * - Consecutive configurations have overlapping majorities, and a joint configuration is followed by its own
 *   new voters.
 * - A leader appends a configuration only after an entry of its own term is committed.
 * - No removed node is elected.
 */
export const membershipSafety = (): Invariant => {
  const property = "Membership Safety"
  /**
   * The memberships that any node has seen committed, by log index. One node's commit index would not be
   * enough to tell, because it may lag behind, for example after a restart.
   */
  const committed = new Map<LogIndex, Membership.Membership>()

  const isCommitted = ({ index, membership }: Membership.Configuration): boolean => {
    const known = committed.get(index)
    return known !== undefined && Membership.isSame(known, membership)
  }

  const recordCommitted = ({ commitIndex, configurations: { first, later } }: NodeState.NodeState): void => {
    for (const { index, membership } of [first, ...later]) {
      if (hasStoreIds(membership) && index <= commitIndex && !committed.has(index))
        committed.set(index, membership)
    }
  }

  /**
   * A node that belongs to a cluster must take its members from its own store, and not from the options with
   * which it is started.
   */
  const checkStart = (
    nodeId: NodeId,
    { configurations: { first }, hasCluster }: NodeState.NodeState
  ): void => {
    const known = committed.get(first.index)
    if (!hasCluster || known === undefined || !hasStoreIds(first.membership)) return
    // The store ids are not compared, because a test may wipe the only member, which then creates a new
    // cluster with a new store id.
    if (Membership.sortedVoterIds(known).join() !== Membership.sortedVoterIds(first.membership).join())
      throw new Violation(
        property,
        nodeId,
        `it started with different members than were committed at ${first.index}`
      )
  }

  const checkLog = (nodeId: NodeId, { configurations: { first, later } }: NodeState.NodeState): void => {
    const uncommitted = later.filter((configuration) => !isCommitted(configuration))
    if (uncommitted.length > 1) {
      const indexes = uncommitted.map(({ index }) => index).join(" and ")
      throw new Violation(property, nodeId, `its log has uncommitted configurations at ${indexes}`)
    }
    later.forEach(({ index, membership }, at) => {
      const previous = at === 0 ? first : later[at - 1]!
      const problem = findInvalidChange(previous.membership, membership)
      if (problem !== undefined)
        throw new Violation(property, nodeId, `the configuration at ${index} ${problem}`)
    })
  }

  return {
    property,
    onStart: (nodeId, state) => {
      checkStart(nodeId, state)
      if (state.hasCluster) recordCommitted(state)
    },
    onTurn: (nodeId, { before, after }) => {
      if (before.commitIndex !== after.commitIndex) recordCommitted(after)
      if (before.configurations !== after.configurations) checkLog(nodeId, after)
      if (hasAppendedTooEarly(before, after)) {
        const detail = `it appended a configuration in term ${after.currentTerm} before an entry of that term was committed`
        throw new Violation(property, nodeId, detail)
      }
      const isElected = after.role._tag === "Leader" && before.role._tag !== "Leader"
      if (isElected && !isEligible(before))
        throw new Violation(
          property,
          nodeId,
          `it was elected for term ${after.currentTerm} although it was removed`
        )
    }
  }
}

/**
 * Whether the voters have store ids. They have none before the cluster is created, when the membership comes
 * from a node's options or from a restored backup. Creating the cluster adds the ids, so such a membership is
 * not final, and the checks skip it.
 */
const hasStoreIds = ({ voters }: Membership.Membership): boolean => voters[0]?.storeId !== undefined

/**
 * Whether a leader has appended a configuration in this turn, although no entry of its own term is committed
 * yet (thesis, section 4.1). `termStartIndex` is the index of the first entry of its term.
 */
const hasAppendedTooEarly = (before: NodeState.NodeState, after: NodeState.NodeState): boolean => {
  if (before.role._tag !== "Leader" || after.role._tag !== "Leader") return false
  if (before.currentTerm !== after.currentTerm) return false
  const hasAppendedConfiguration =
    before.configurations.later.at(-1) !== after.configurations.later.at(-1) &&
    Configurations.latest(after.configurations).index > before.log.lastIndex
  return hasAppendedConfiguration && after.commitIndex < after.role.termStartIndex
}

/**
 * Whether the node does not count as removed, and so may be elected. It must be a member, or a voter of the
 * previous configuration that does not know its removal to be committed. The cluster may need such a node as
 * its leader to commit that removal (thesis, section 4.2.2).
 */
const isEligible = ({ self, membership, configurations, commitIndex }: NodeState.NodeState): boolean =>
  Membership.isMember(membership, self) ||
  (Configurations.latest(configurations).index > commitIndex &&
    Membership.isVoter(Configurations.previous(configurations).membership, self))

/**
 * Returns why `after` must not directly follow `before`, as the end of a sentence about `after`, or
 * `undefined` if it may. Without a joint configuration, the majorities are certain to overlap only if at most
 * one voter is added or removed.
 */
const findInvalidChange = (
  before: Membership.Membership,
  after: Membership.Membership
): string | undefined => {
  if (!hasStoreIds(before)) return undefined
  if (after._tag === "Joint") {
    if (before._tag === "Joint") return "is joint and follows another joint configuration"
    return areSameVoters(before.voters, after.outgoing)
      ? undefined
      : "is joint, but its old voters are not those of the previous configuration"
  }
  if (before._tag === "Joint") {
    return areSameVoters(before.voters, after.voters)
      ? undefined
      : "follows a joint configuration, but its voters are not the new ones"
  }
  return countDifferences(before.voters, after.voters) <= 1
    ? undefined
    : "replaces more than one voter in one step"
}

const areSameVoters = (one: ReadonlyArray<Voter>, other: ReadonlyArray<Voter>): boolean =>
  countDifferences(one, other) === 0

/** The number of voters that are in only one of the two lists. */
const countDifferences = (one: ReadonlyArray<Voter>, other: ReadonlyArray<Voter>): number => {
  const lacks = (set: ReadonlyArray<Voter>, { id, storeId }: Voter) =>
    !set.some((voter) => voter.id === id && voter.storeId === storeId)
  return (
    one.filter((member) => lacks(other, member)).length + other.filter((member) => lacks(one, member)).length
  )
}

/**
 * Snapshot Membership: a snapshot has "the latest configuration in the log as of last included index" (paper,
 * section 7). A later configuration could still be removed from the log, and the majorities of an earlier one
 * are no longer valid.
 */
export const snapshotMembership = (): Invariant => {
  const property = "Snapshot Membership"
  /** The initial membership and all those that any node has applied, by log index. */
  const known = new Map<LogIndex, Membership.Membership>()

  /** The membership that is in force at this index: the last known one up to it. */
  const membershipAt = (index: LogIndex): Membership.Membership | undefined => {
    let latest: LogIndex | undefined
    for (const candidate of known.keys())
      if (candidate <= index && (latest === undefined || candidate > latest)) latest = candidate
    return latest === undefined ? undefined : known.get(latest)
  }

  /**
   * No node applies the initial membership as an entry, so it is taken from the first node with a cluster.
   */
  const recordInitial = ({ configurations: { first }, hasCluster }: NodeState.NodeState): void => {
    if (known.size === 0 && hasCluster) known.set(first.index, first.membership)
  }

  const checkSnapshot = (nodeId: NodeId, { snapshot }: NodeState.NodeState): void => {
    if (snapshot === undefined || !hasStoreIds(snapshot.membership)) return
    const expected = membershipAt(snapshot.lastIndex)
    if (expected !== undefined && !Membership.isSame(expected, snapshot.membership)) {
      const detail = `the membership in its snapshot ${snapshot.id} is not the one in force at ${snapshot.lastIndex}`
      throw new Violation(property, nodeId, detail)
    }
  }

  return {
    property,
    onStart: (nodeId, state) => {
      recordInitial(state)
      checkSnapshot(nodeId, state)
    },
    onTurn: (nodeId, { after, before }) => {
      if (after.hasCluster !== before.hasCluster) recordInitial(after)
      if (after.snapshot !== before.snapshot) checkSnapshot(nodeId, after)
    },
    onApplied: (_nodeId, { index, kind, payload }: LogEntry) => {
      if (kind === "Configuration" && !known.has(index)) known.set(index, Membership.fromPayload(payload))
    }
  }
}
