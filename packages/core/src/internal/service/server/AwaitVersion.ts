/**
 * Holds a command that needs a new version of its state machine, if the group is about to upgrade to that
 * version. The leader proposes an upgrade only when it knows that all members have the version. So there is a
 * short gap after the first election of a new cluster, and after the last restart of a rolling upgrade. A
 * command that arrives in that gap waits, instead of failing with `VersionNotActive`.
 */
import * as Effect from "effect/Effect"
import type { SpecificReason } from "../../../RaftError.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import type { RunningNode } from "../node/RunningNode.ts"

/**
 * Takes the reason for which a command was refused, and succeeds when the version that the command needs is
 * active. The caller should then check the command again.
 *
 * Fails with that same `refusal` if it is not about a version, if the upgrade is not about to happen, or
 * after the request timeout.
 */
export const awaitVersion = (
  node: RunningNode,
  replica: Replica,
  refusal: SpecificReason
): Effect.Effect<void, SpecificReason> => {
  if (refusal._tag !== "VersionNotActive") return Effect.fail(refusal)
  const isUpcomingVersion = refusal.needed > replica.version() && refusal.needed <= replica.machine.version
  if (!isUpcomingVersion) return Effect.fail(refusal)
  const dueMillis = node.nowMillis() + node.config.requestTimeoutMillis

  const isUpgradeExpected = (): boolean => {
    // A node without a leader may not have heard from its peers yet, and so cannot tell which versions they
    // have.
    if (NodeState.leaderOf(node.state()) === null) return true
    const allMembersHaveIt = node.rollout.commonVersion(replica.machine) >= refusal.needed
    return allMembersHaveIt && replica.upgradeFailure === undefined
  }

  return Effect.gen(function* () {
    while (replica.version() < refusal.needed) {
      if (!isUpgradeExpected() || node.nowMillis() >= dueMillis) return yield* refusal
      // Check again after the next entry, which may be the upgrade, after a change such as a new leader, or
      // at the deadline.
      const nextEntryApplied = Effect.mapError(node.appliedBeyond(node.appliedIndex()), () => refusal)
      yield* Effect.raceFirst(nextEntryApplied, node.nextStatus(dueMillis))
    }
  })
}
