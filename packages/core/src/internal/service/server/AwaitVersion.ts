/**
 * A group switches to a new version of a machine a moment after it could: in a new cluster after the first
 * election, and in a rollout after the last restart. A command that needs the new version waits for that
 * moment, instead of failing with `VersionNotActive`.
 */
import * as Effect from "effect/Effect"
import type { SpecificReason } from "../../../RaftError.ts"
import type { Replica } from "../../machines/replica/Replica.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import type { RunningNode } from "../node/RunningNode.ts"

/**
 * Succeeds when the version that the refused command needs is active. Fails with `refusal` if it has another
 * reason, if a member lacks the version, or after the request timeout.
 */
export const awaitVersion = (
  node: RunningNode,
  replica: Replica,
  refusal: SpecificReason
): Effect.Effect<void, SpecificReason> => {
  if (refusal._tag !== "VersionNotActive") return Effect.fail(refusal)
  if (refusal.needed <= replica.version() || refusal.needed > replica.machine.version)
    return Effect.fail(refusal)
  const dueMillis = node.nowMillis() + node.config.requestTimeoutMillis
  // A node without a leader may not have heard from its peers yet.
  const maySwitch = () =>
    NodeState.leaderOf(node.state()) === null ||
    (node.rollout.commonVersion(replica.machine) >= refusal.needed && replica.upgradeFailure === undefined)

  return Effect.gen(function* () {
    while (replica.version() < refusal.needed) {
      if (!maySwitch() || node.nowMillis() >= dueMillis) return yield* refusal
      const applied = Effect.mapError(node.appliedBeyond(node.appliedIndex()), () => refusal)
      yield* Effect.raceFirst(applied, node.nextStatus(dueMillis))
    }
  })
}
