/**
 * Keeps a cluster from growing while its only voter could later create a second cluster.
 *
 * A node whose option `members` names only itself creates a cluster whenever it starts on an empty directory.
 * If it lost its directory after the cluster had grown, it would serve an empty state beside the real one,
 * and acknowledge writes that the other members never get. The node cannot remember the growth, because it
 * loses that knowledge with the directory. So its settings must change first, and until then `Administration`
 * refuses an operator's request for more members. See docs/decisions/cluster-identity.md.
 */
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"

/**
 * Why a leader with such settings must refuse `change`, or `undefined` if it may make the change.
 *
 * A cluster that already has several voters is left alone. A refusal could not make it any safer, and would
 * block the replacement of a dead node whenever this node happens to lead.
 */
export const veto = (
  self: NodeId,
  change: Membership.MembershipChange,
  membership: Membership.Membership
): string | undefined => {
  const isOnlyVoter = Membership.sortedVoterIds(membership).every((id) => id === self)
  if (!isOnlyVoter || !addsLearnerOrVoter(change, membership)) return undefined
  return (
    `the settings of ${self} list it as the only member, so if it lost its directory after the cluster had grown, ` +
    `it would create a second, empty cluster. Restart ${self} on its directory with --join in place of --member ` +
    "(in an application, with join: true and address in place of members), and try again " +
    "(docs/guides/operate/members.md#growing-from-one-node)"
  )
}

const addsLearnerOrVoter = (
  change: Membership.MembershipChange,
  membership: Membership.Membership
): boolean => {
  const isLearner = (nodeId: NodeId) => membership.learners.some(({ id }) => id === nodeId)
  switch (change._tag) {
    case "AddLearner":
      return !Membership.isMember(membership, change.nodeId)
    case "Promote":
      return isLearner(change.nodeId)
    case "ReplaceVoters":
      return change.voters.some(isLearner)
    case "Demote":
    case "Move":
    case "Remove":
      return false
  }
}
