/**
 * Warns on a node that was removed while it was away. The entry that removed it never reaches its log, so the
 * only evidence is in its peers' introductions. Those can be outdated, so the node only logs, and keeps
 * running.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { NodeState } from "../consensus/NodeState.ts"
import * as Quorum from "../consensus/Quorum.ts"
import type { Introduction } from "../model/ClusterIdentity.ts"
import * as Membership from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"

/** How long the current leader has to contact this node, in case the evidence came from a former one. */
const graceInElectionTimeouts = 4

export const make = (state: () => NodeState) => {
  /**
   * The peers that do not list this node, each with this node's last leader contact when the peer said so.
   */
  const denials = new Map<NodeId, { readonly isLeader: boolean; readonly contactMillis: number }>()
  const denied = Latch.makeUnsafe(false)
  let warnedContactMillis: number | undefined

  const check = Effect.gen(function* () {
    denied.closeUnsafe()
    const { config, lastLeaderContactMillis: contactMillis } = state()
    const peers = Array.from(denials.keys()).filter((id) => denials.get(id)!.contactMillis === contactMillis)
    // A minority of followers may just have missed that this node was added.
    const isCredible =
      peers.some((id) => denials.get(id)!.isLeader) || Quorum.isQuorum(state(), (id) => peers.includes(id))
    if (!isCredible || warnedContactMillis === contactMillis) return
    yield* Effect.sleep(graceInElectionTimeouts * config.electionTimeoutMillis)
    if (state().lastLeaderContactMillis !== contactMillis || state().role._tag === "Leader") return
    warnedContactMillis = contactMillis
    yield* Effect.logWarning(
      `This node was probably removed while it was away: it is not a member according to ${peers.join(", ")}, ` +
        "and no leader is contacting it. Check the leader's list of members, and then stop this node or add it again"
    )
  })

  return {
    /** Call it for every introduction that was accepted. */
    onAccepted: (peer: NodeId, { cluster, isLeader, isPeerMember }: Introduction): void => {
      const { lastLeaderContactMillis: contactMillis, membership, self } = state()
      denials.delete(peer)
      // An empty peer knows no members.
      if (isPeerMember || cluster === null || !Membership.isMember(membership, self)) return
      denials.set(peer, { isLeader, contactMillis })
      denied.openUnsafe()
    },
    run: Effect.forever(denied.whenOpen(check))
  }
}
