/**
 * Membership Safety: a membership change never allows two disjoint majorities (paper, section 6; thesis,
 * section 4.1).
 *
 * The conditions for it are checked separately. A log has at most one uncommitted configuration. Consecutive
 * configurations have overlapping majorities, and a joint configuration is followed by its own new voters. A
 * leader appends a configuration only after an entry of its own term is committed. No removed node is
 * elected.
 */
import { Configurations, Membership, type NodeState } from "@effect-raft/core/unstable"
import type { LogEntry } from "@effect-raft/core/LogEntry"
import type * as LogIndex from "@effect-raft/core/LogEntry"
import type { Voter } from "@effect-raft/core/Membership"
import type { NodeId } from "@effect-raft/core/Identity"
import { type Invariant, Violation } from "./Invariant.ts"

export const membershipSafety = (): Invariant => {
  const property = "Membership Safety"
  const committed = new Map<LogIndex.LogIndex, Membership.Membership>()

  const isCommitted = ({ index, membership }: Membership.Configuration): boolean => {
    const known = committed.get(index)
    return known !== undefined && Membership.isSame(known, membership)
  }

  const recordCommitted = ({ commitIndex, configurations: { first, later } }: NodeState.NodeState): void => {
    for (const { index, membership } of [first, ...later]) {
      if (namesStores(membership) && index <= commitIndex && !committed.has(index))
        committed.set(index, membership)
    }
  }

  /** The members come from the store, not from the options at a node's start. */
  const checkStart = (
    nodeId: NodeId,
    { configurations: { first }, hasCluster }: NodeState.NodeState
  ): void => {
    const known = committed.get(first.index)
    if (!hasCluster || known === undefined || !namesStores(first.membership)) return
    // Not the stores: a test may wipe the only member, which then creates a new cluster.
    if (Membership.sortedVoterIds(known).join() !== Membership.sortedVoterIds(first.membership).join())
      throw new Violation(
        property,
        nodeId,
        `it started with different members than were committed at ${first.index}`
      )
  }

  const checkLog = (nodeId: NodeId, { configurations: { first, later } }: NodeState.NodeState): void => {
    const open = later.filter((configuration) => !isCommitted(configuration))
    if (open.length > 1) {
      const indexes = open.map(({ index }) => index).join(" and ")
      throw new Violation(property, nodeId, `its log has uncommitted configurations at ${indexes}`)
    }
    later.forEach(({ index, membership }, position) => {
      const before = position === 0 ? first : later[position - 1]!
      const problem = invalidStep(before.membership, membership)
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
      if (isTooEarly(before, after)) {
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
 * False for the members of a node without a cluster, and for those of a restored snapshot, which the creation
 * completes.
 */
const namesStores = ({ voters }: Membership.Membership): boolean => voters[0]?.storeId !== undefined

/**
 * Whether a leader changes the membership before an entry of its own term is committed (thesis, section 4.1).
 */
const isTooEarly = (before: NodeState.NodeState, after: NodeState.NodeState): boolean =>
  before.role._tag === "Leader" &&
  after.role._tag === "Leader" &&
  before.currentTerm === after.currentTerm &&
  before.configurations.later.at(-1) !== after.configurations.later.at(-1) &&
  Configurations.latest(after.configurations).index > before.log.lastIndex &&
  after.commitIndex < after.role.termStartIndex

/**
 * Whether the node is a member, or a previous voter whose removal is not committed as far as it knows
 * (thesis, section 4.2.2).
 */
const isEligible = ({ self, membership, configurations, commitIndex }: NodeState.NodeState): boolean =>
  Membership.isMember(membership, self) ||
  (Configurations.latest(configurations).index > commitIndex &&
    Membership.isVoter(Configurations.previous(configurations).membership, self))

/** Why one membership must not follow the other; `undefined` if it may. */
const invalidStep = (before: Membership.Membership, after: Membership.Membership): string | undefined => {
  if (!namesStores(before)) return undefined
  if (after._tag === "Joint") {
    if (before._tag === "Joint") return "is joint and follows another joint configuration"
    return isSameSet(before.voters, after.outgoing)
      ? undefined
      : "is joint, but its old voters are not those of the previous configuration"
  }
  if (before._tag === "Joint") {
    return isSameSet(before.voters, after.voters)
      ? undefined
      : "follows a joint configuration, but its voters are not the new ones"
  }
  return differing(before.voters, after.voters) <= 1 ? undefined : "replaces more than one voter in one step"
}

const isSameSet = (one: ReadonlyArray<Voter>, other: ReadonlyArray<Voter>): boolean =>
  differing(one, other) === 0

const differing = (one: ReadonlyArray<Voter>, other: ReadonlyArray<Voter>): number => {
  const lacks = (set: ReadonlyArray<Voter>, { id, storeId }: Voter) =>
    !set.some((voter) => voter.id === id && voter.storeId === storeId)
  return (
    one.filter((member) => lacks(other, member)).length + other.filter((member) => lacks(one, member)).length
  )
}

/**
 * Snapshot Membership: a snapshot has "the latest configuration in the log as of last included index" (paper,
 * section 7). A later one could still be removed from the log, and the majorities of an older one are no
 * longer valid.
 */

export const snapshotMembership = (): Invariant => {
  const property = "Snapshot Membership"
  /** The initial configuration and all applied ones, by index. */
  const known = new Map<LogIndex.LogIndex, Membership.Membership>()

  /** The configuration in force at this index. */
  const at = (index: LogIndex.LogIndex): Membership.Membership | undefined => {
    let latest: LogIndex.LogIndex | undefined
    for (const candidate of known.keys())
      if (candidate <= index && (latest === undefined || candidate > latest)) latest = candidate
    return latest === undefined ? undefined : known.get(latest)
  }

  const recordFirst = ({ configurations: { first }, hasCluster }: NodeState.NodeState): void => {
    if (known.size === 0 && hasCluster) known.set(first.index, first.membership)
  }

  const check = (nodeId: NodeId, { snapshot }: NodeState.NodeState): void => {
    if (snapshot === undefined || !namesStores(snapshot.membership)) return
    const expected = at(snapshot.lastIndex)
    if (expected !== undefined && !Membership.isSame(expected, snapshot.membership)) {
      const detail = `the membership in its snapshot ${snapshot.id} is not the one in force at ${snapshot.lastIndex}`
      throw new Violation(property, nodeId, detail)
    }
  }

  return {
    property,
    onStart: (nodeId, state) => {
      recordFirst(state)
      check(nodeId, state)
    },
    onTurn: (nodeId, { after, before }) => {
      if (after.hasCluster !== before.hasCluster) recordFirst(after)
      if (after.snapshot !== before.snapshot) check(nodeId, after)
    },
    onApplied: (_nodeId, { index, kind, payload }: LogEntry) => {
      if (kind === "Configuration" && !known.has(index)) known.set(index, Membership.fromPayload(payload))
    }
  }
}
