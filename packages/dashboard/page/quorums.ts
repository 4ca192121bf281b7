/**
 * Pure functions that work out which nodes form a quorum, and how many of them may fail. The dashboard's
 * headline is based on them (see `sentences.ts`).
 *
 * A _frame_ is the state of all nodes at one moment (see `Contract.ts`). A _link_ is the connection between
 * two nodes. In a local test cluster, a user can cut it with a button, which is called a _fault_.
 */
import type { Frame, Link, Member, NodeFrame } from "@effect-raft/dashboard/internal/Contract"
import { isCut, isUp, knownLeaderOf } from "./frames.ts"

export const idsOf = (nodes: ReadonlyArray<{ readonly id: string }>): ReadonlyArray<string> =>
  nodes.map(({ id }) => id)

/**
 * The ids of the voters. During a membership change (joint consensus), these are the voters of the new
 * configuration: a `joining` member votes only in the new one, and a `leaving` member only in the old one.
 */
export const votersOf = (members: ReadonlyArray<Member>): ReadonlyArray<string> =>
  idsOf(members.filter(({ membership }) => membership === "voter" || membership === "joining"))

/**
 * Whether a node is known not to belong to the cluster, because it was removed or has not joined yet. Until a
 * node has reported the members, the server lists every node as `none`, which proves nothing.
 */
export const isOutside = (members: ReadonlyArray<Member>, id: string): boolean =>
  votersOf(members).length > 0 && members.some((member) => member.id === id && member.membership === "none")

/** Whether a node follows the current leader, over a link that works. */
export const followsLeader = (frame: Frame, id: string): boolean => {
  const leader = knownLeaderOf(frame)
  if (leader === undefined || leader.id === id) return false
  const isFollower = frame.nodes.some((node) => node.id === id && isUp(node) && node.leader === leader.id)
  // A node that was cut off keeps naming its leader until its election timeout.
  return isFollower && !isLinkDown([id, leader.id], frame)
}

/**
 * The voters of the new and of the old configuration. A quorum needs a majority of each. Outside a membership
 * change, the two sets are equal.
 */
export const votingSets = (members: ReadonlyArray<Member>): ReadonlyArray<ReadonlyArray<string>> => {
  const oldVoters = idsOf(
    members.filter(({ membership }) => membership === "voter" || membership === "leaving")
  )
  return [votersOf(members), oldVoters]
}

export const majorityOf = (voters: ReadonlyArray<string>): number => Math.floor(voters.length / 2) + 1

/**
 * How many of the `available` nodes can fail before the rest are no quorum. The result is negative if they
 * are no quorum to begin with.
 */
const countSpareVoters = (members: ReadonlyArray<Member>, available: ReadonlyArray<string>): number => {
  const spareIn = (voters: ReadonlyArray<string>) =>
    voters.filter((id) => available.includes(id)).length - majorityOf(voters)
  return Math.min(...votingSets(members).map(spareIn))
}

export const hasQuorum = (members: ReadonlyArray<Member>, available: ReadonlyArray<string>): boolean =>
  countSpareVoters(members, available) >= 0

/**
 * Like {@link countSpareVoters}, but counts only nodes that can all reach each other, as a node's route
 * `/ok-to-stop` does. Of each broken link, at most one end can count. So this tries leaving out either end,
 * and takes the better result.
 */
export const countSpareConnectedVoters = (
  members: ReadonlyArray<Member>,
  available: ReadonlyArray<string>,
  brokenLinks: ReadonlyArray<Link>
): number => {
  const link = brokenLinks.find((ends) => ends.every((id) => available.includes(id)))
  if (link === undefined) return countSpareVoters(members, available)
  const withoutEitherEnd = link.map((end) => available.filter((id) => id !== end))
  return Math.max(...withoutEitherEnd.map((rest) => countSpareConnectedVoters(members, rest, brokenLinks)))
}

/**
 * The links between running voters that are down, each in one direction only. A link must be down in the
 * frame `earlier` too, because a node that has just started needs a moment to connect.
 */
export const findBrokenLinks = (
  members: ReadonlyArray<Member>,
  frame: Frame,
  earlier = frame
): ReadonlyArray<Link> => {
  const voters = Array.from(new Set(votingSets(members).flat()))
  const links = voters.flatMap((one, index) => voters.slice(index + 1).map((other): Link => [one, other]))
  return links.filter((link) => isLinkDown(link, frame) && isLinkDown(link, earlier))
}

/**
 * Whether both ends of a link are up, but a fault has cut it or an end reports no connection. One end's
 * report is enough, because the other may not have noticed yet.
 */
const isLinkDown = ([oneId, otherId]: Link, { cut, nodes }: Frame): boolean => {
  const one = nodes.find((node) => node.id === oneId && isUp(node))
  const other = nodes.find((node) => node.id === otherId && isUp(node))
  if (one === undefined || other === undefined) return false
  // The field `connected` is optional, and its absence says nothing about the link.
  const isDisconnected =
    one.connected?.includes(otherId) === false || other.connected?.includes(oneId) === false
  return isDisconnected || isCut(cut, oneId, otherId)
}

/**
 * How many entries a node may be behind and still count as caught up. The nodes do not report at the same
 * moment, so under load even a healthy follower appears to be somewhat behind.
 */
const maxLagEntries = 10_000

/**
 * Whether a node could soon help to commit new entries. If its log ends before the leader's begins (`base`),
 * or far behind the leader's commit index, it first has to copy what it lacks, which can take long.
 */
export const isCaughtUp = ({ last }: NodeFrame, leader: NodeFrame): boolean =>
  last >= leader.base && leader.commit - last <= maxLagEntries
