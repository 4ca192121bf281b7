/**
 * Logs a warning on a node that was removed from its cluster while it was away.
 *
 * The entry that removed the node never reaches its log, so it still believes that it is a member. The only
 * evidence is in the introduction that each peer sends when it connects, which says whether the peer counts
 * this node as a member. We call an introduction that says no a _denial_. `Handshakes` passes them on, and
 * runs this module's fiber.
 *
 * A denial can be out of date, so the node only logs, and keeps running.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { NodeState } from "../consensus/NodeState.ts"
import * as Quorum from "../consensus/Quorum.ts"
import type { Introduction } from "../model/ClusterIdentity.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"

/**
 * How long to wait before the warning. A denial may have come from a former leader, so the current one gets
 * this much time to contact the node.
 */
const graceInElectionTimeouts = 4

interface Denial {
  /** Whether the peer said that it was the leader. */
  readonly isLeader: boolean
  /**
   * This node's `lastLeaderContactMillis` when the denial arrived. If that has changed since, a leader has
   * contacted the node, and the denial no longer counts.
   */
  readonly leaderContactMillis: number
}

export const make = (state: () => NodeState) => {
  /** The peers whose latest introduction was a denial. */
  const denials = new Map<NodeId, Denial>()
  const hasNewDenial = Latch.makeUnsafe(false)
  /**
   * The node's `lastLeaderContactMillis` at its last warning. It warns again only after a leader has
   * contacted it.
   */
  let leaderContactAtWarningMillis: number | undefined

  const warnIfRemoved = Effect.gen(function* () {
    hasNewDenial.closeUnsafe()
    const { config, lastLeaderContactMillis } = state()
    const deniers = Array.from(denials.keys()).filter(
      (id) => denials.get(id)!.leaderContactMillis === lastLeaderContactMillis
    )
    // Only a leader or a quorum is believed. A minority of followers may just have missed that this node was
    // added.
    const isCredible =
      deniers.some((id) => denials.get(id)!.isLeader) ||
      Quorum.isQuorum(state(), (id) => deniers.includes(id))
    const hasWarned = leaderContactAtWarningMillis === lastLeaderContactMillis
    if (!isCredible || hasWarned) return

    yield* Effect.sleep(graceInElectionTimeouts * config.electionTimeoutMillis)
    const hasHeardFromLeader = state().lastLeaderContactMillis !== lastLeaderContactMillis
    if (hasHeardFromLeader || state().role._tag === "Leader") return

    leaderContactAtWarningMillis = lastLeaderContactMillis
    yield* Effect.logWarning(
      `This node was probably removed while it was away: it is not a member according to ${deniers.join(", ")}, ` +
        "and no leader is contacting it. Check the leader's list of members, and then stop this node or add it again"
    )
  })

  return {
    /**
     * Call it for every introduction that was accepted. Its `isPeerMember` refers to the receiver, which is
     * this node.
     */
    onAccepted: (peer: NodeId, { cluster, isLeader, isPeerMember }: Introduction): void => {
      const { lastLeaderContactMillis, membership, self } = state()
      denials.delete(peer)
      if (isPeerMember) return
      // A peer without a cluster does not know who its members are.
      if (cluster === null) return
      // A node that is not a member according to its own log has nothing to learn from a denial.
      if (!Membership.isMember(membership, self)) return
      denials.set(peer, { isLeader, leaderContactMillis: lastLeaderContactMillis })
      hasNewDenial.openUnsafe()
    },
    /** The fiber that weighs the evidence after each new denial. */
    run: Effect.forever(hasNewDenial.whenOpen(warnIfRemoved))
  }
}
