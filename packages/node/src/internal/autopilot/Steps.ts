/**
 * The rules by which a leader makes the members match the declared ones. They are pure. Each step is one that
 * an operator could take, and the core decides whether it is safe now (thesis, chapter 4), so a wrong step
 * can cost availability, but no data.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import type { MembershipChange } from "@effect-raft/core/Membership"
import { Membership, Quorum } from "@effect-raft/core/unstable"
import type { AnyStatus } from "../AnyNode.ts"

/** The last answer of the source; `undefined` without a source, or while that has no answer. */
export type Declared =
  | {
      /** The members that it names, with their addresses. */
      readonly members: ReadonlyMap<string, string>
      /** Whether all answers for about ten election timeouts have named the same members. */
      readonly isSettled: boolean
      /** The members that have just announced their stop. */
      readonly stopping: ReadonlySet<string>
    }
  | undefined

/** What the rules need of the leader's status. */
export type View = Pick<AnyStatus, "membership" | "nodeId" | "peers">

export type Step =
  | {
      readonly kind: "rebuild" | "add" | "remove"
      readonly nodeId: string
      readonly change: MembershipChange
    }
  | { readonly kind: "handOver"; readonly nodeId: string }

/**
 * The steps that are due, the most urgent first. The leader takes the first that the core accepts, and then
 * looks again. If it needs a successor, the `preferred` voters come first.
 */
export const findSteps = (
  view: View,
  given: Declared,
  preferred: ReadonlyArray<string> = []
): ReadonlyArray<Step> => {
  const declared = toFollow(view, given)
  const rebuilds = findRebuilds(view).filter(({ nodeId }) => declared?.has(nodeId) ?? true)
  return declared === undefined
    ? rebuilds
    : [...rebuilds, ...findAdditions(view, declared), ...findRemovals(view, declared, preferred)]
}

/**
 * The nodes that count as declared, with their addresses. Every rule asks this function, so that they all
 * agree.
 *
 * An answer that names none of the voters is not followed. A count of 0 means that the cluster is being
 * stopped, and a list of strangers most likely comes from a wrong name. Following either would take the
 * cluster apart.
 *
 * One answer may be incomplete, so a member that it leaves out still counts until the answer has settled, or
 * the member announces its stop.
 */
export const toFollow = (
  { membership }: Pick<View, "membership">,
  declared: Declared
): ReadonlyMap<string, string> | undefined => {
  if (declared === undefined) return undefined
  const { isSettled, members, stopping } = declared
  if (!membership.voters.some(({ id }) => members.has(id))) return undefined
  const kept = isSettled ? [] : Membership.allMembers(membership).filter(({ id }) => !stopping.has(id))
  return new Map([...kept.map(({ address, id }) => [id, address] as const), ...members])
}

/**
 * Silence removes nobody: only a different store that answers shows that the voter's own is gone. A store
 * that is not known yet shows nothing.
 */
const findRebuilds = ({ membership, peers }: View): ReadonlyArray<Step> =>
  peers.flatMap(({ isReachable, nodeId, storeId: current }) => {
    const storeId = Membership.findVoter(membership, nodeId)?.storeId
    return isReachable && storeId !== undefined && current !== null && current !== storeId
      ? [{ kind: "rebuild", nodeId, change: { _tag: "Demote", nodeId, autoPromote: true, storeId } }]
      : []
  })

/** A node is added before it runs, because nobody dials a node that is no member. */
const findAdditions = ({ membership }: View, declared: ReadonlyMap<string, string>): ReadonlyArray<Step> =>
  Array.from(declared).flatMap(([nodeId, address]) =>
    Membership.isMember(membership, nodeId)
      ? []
      : [{ kind: "add", nodeId, change: { _tag: "AddLearner", nodeId, address, autoPromote: true } }]
  )

const findRemovals = (
  view: View,
  declared: ReadonlyMap<string, string>,
  preferred: ReadonlyArray<string>
): ReadonlyArray<Step> => {
  const { membership, nodeId: leader, peers } = view
  const isCounted = (peer: (typeof peers)[number]) =>
    peer.isReachable && Membership.findVoter(membership, peer.nodeId)?.storeId === peer.storeId
  // A working voter stays for its successor, so that the cluster is not smaller than declared in between.
  const awaitsSuccessor =
    membership.voters.length <= declared.size &&
    membership.learners.some(({ autoPromote, id }) => autoPromote === true && declared.has(id))
  const surplus = peers.filter(({ nodeId }) => !declared.has(nodeId))
  const removals = [
    ...surplus.filter((peer) => !isCounted(peer)),
    ...(awaitsSuccessor ? [] : surplus.filter(isCounted).toReversed())
  ].map(({ nodeId }): Step => ({ kind: "remove", nodeId, change: { _tag: "Remove", nodeId } }))
  if (declared.has(leader)) return removals
  const eligible = peers
    .filter((peer) => declared.has(peer.nodeId) && isCounted(peer))
    .toSorted((one, other) => other.appliedIndex - one.appliedIndex)
    .map(({ nodeId }) => nodeId)
  const successor = preferred.find((id) => eligible.includes(id)) ?? eligible[0]
  return successor === undefined ? removals : [{ kind: "handOver", nodeId: successor }, ...removals]
}

export const describe = ({ kind, nodeId }: Step): string =>
  ({
    rebuild: `make ${nodeId} a learner until it has caught up, because it came back with a different directory`,
    add: `add ${nodeId}, which is declared`,
    remove: `remove ${nodeId}, which is not declared`,
    handOver: `transfer leadership to ${nodeId}, because this node is not declared`
  })[kind]

/**
 * Why an operator's change is refused: the autopilot would undo it. A demotion stands, because the autopilot
 * promotes nobody.
 */
export const veto = (
  view: Pick<View, "membership">,
  given: Declared,
  change: MembershipChange
): string | undefined => {
  const declared = toFollow(view, given)
  if (declared === undefined) return undefined
  const cure = "Change the declared members instead, for example the replicas of the StatefulSet"
  if (change._tag === "AddLearner" && !declared.has(change.nodeId))
    return `${change.nodeId} is not declared, so the autopilot would remove it again. ${cure}`
  const removed =
    change._tag === "Remove"
      ? [change.nodeId]
      : change._tag === "ReplaceVoters"
        ? view.membership.voters.map(({ id }) => id).filter((id) => !change.voters.includes(id))
        : []
  const staying = removed.find((id) => declared.has(id))
  if (staying === undefined) return undefined
  return given?.members.has(staying)
    ? `${staying} is declared, so the autopilot would add it again. ${cure}. To rebuild the node, stop it. ${ErrorText.ifOthersHaveLeader}, empty its directory and start it again`
    : `the source has only just dropped ${staying}. Wait for the autopilot, which will remove it if the next reads agree`
}

/** Why the members are not as declared, or not caught up, although no step is due; otherwise `undefined`. */
export const describeBlocker = (status: AnyStatus, declared: Declared): string | undefined => {
  const { health, membership, peers, role } = status
  const voters = membership.voters.map(({ id }) => id)
  if (declared !== undefined && status.clusterId !== null) {
    const { members } = declared
    if (members.size === 0) return "no member is declared, so it is not adding or removing members"
    const followed = toFollow(status, declared)
    if (followed === undefined)
      return `it is not adding or removing members, because none of the voters ${voters.join(", ")} is declared; the source lists ${Array.from(members.keys()).join(", ")}. Check the names`
    const left = voters.filter((id) => members.has(id)).length
    if (health.state === "NoLeader" && left < Quorum.majority(voters.length))
      return `only ${left} of the ${voters.length} voters are declared, too few to elect a leader to remove the others. Go back to ${voters.length} members, and shrink from there`
    const omitted = Array.from(followed.keys()).filter((id) => !members.has(id))
    if (role === "Leader" && omitted.length > 0)
      return `the source has dropped ${omitted.join(", ")}, but further reads must confirm that before any member is removed`
  }
  const joining = membership.learners.filter(({ autoPromote }) => autoPromote === true).map(({ id }) => id)
  const behind = peers
    .filter(({ isReachable, receiving }) => isReachable && receiving !== null)
    .map(({ nodeId }) => nodeId)
  const awaited = Array.from(
    new Set([...joining, ...behind]),
    (id) =>
      `${id} to ${peers.some((peer) => peer.nodeId === id && peer.isReachable) ? "catch up" : "connect"}`
  )
  return role === "Leader" && awaited.length > 0 ? `it is waiting for ${awaited.join(" and ")}` : undefined
}
