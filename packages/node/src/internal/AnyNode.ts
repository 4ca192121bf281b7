/**
 * Lets the admin API and `NodeRaft.launch` treat the three kinds of nodes alike:
 *
 * - `RaftNode` runs state machines.
 * - `Raft` hands committed entries to a service of the user's own.
 * - `OnDiskRaft` applies them to a storage engine of the user's own.
 *
 * All three have the methods of `RaftNode.Administration`. The functions here cover their differences.
 */
import type { OnDiskRaft } from "@effect-raft/core/OnDiskRaft"
import type * as Raft from "@effect-raft/core/Raft"
import type { AnyRaftError } from "@effect-raft/core/RaftError"
import type { Administration, RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

export type AnyNode = RaftNode["Service"] | Raft.Raft["Service"] | OnDiskRaft["Service"]

/** The status fields that all kinds of nodes have. */
export type AnyStatus = Effect.Success<Administration["status"]>

export const hasMachines = (node: Administration): node is RaftNode["Service"] => "~machines" in node

/**
 * Whether the node has applied everything that was committed before the call. The readiness probe uses this.
 * A node that is being removed does not count as caught up, because it must get no more requests.
 */
export const isCaughtUp = (node: AnyNode): Effect.Effect<boolean> =>
  hasMachines(node)
    ? Effect.isSuccess(node.ready)
    : awaitApplied(node).pipe(
        Effect.timeout(node.config.electionTimeout),
        Effect.filterOrFail(() => !node["~autopilot"].isLeaving()),
        Effect.isSuccess
      )

/** Waits until the node has applied everything that was committed before the call. */
const awaitApplied = (
  node: Raft.Raft["Service"] | OnDiskRaft["Service"]
): Effect.Effect<unknown, AnyRaftError> => {
  // Only `OnDiskRaft` has `propose`. Its reads wait for the engine to catch up, so an empty read is enough.
  if ("propose" in node) return node.read(Effect.void)
  // On `Raft`, an entry counts as applied when the service has taken it from `applyCh`. Nothing announces
  // that, so the status is polled.
  return Effect.flatMap(node.readIndex, (readIndex) =>
    Effect.repeat(node.status, {
      until: ({ appliedIndex }) => appliedIndex >= readIndex,
      schedule: Schedule.spaced("10 millis")
    })
  )
}
