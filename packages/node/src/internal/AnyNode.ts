/**
 * The admin API and `NodeRaft.launch` work on `RaftNode.Administration`, which all kinds of nodes have: a
 * node with state machines (`RaftNode`), and one under a service (`Raft`) or a storage engine (`OnDiskRaft`)
 * of the user's own. These functions cover their differences.
 */
import type { OnDiskRaft } from "@effect-raft/core/OnDiskRaft"
import type * as Raft from "@effect-raft/core/Raft"
import type { AnyRaftError } from "@effect-raft/core/RaftError"
import type { Administration, RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

export type AnyNode = RaftNode["Service"] | Raft.Raft["Service"] | OnDiskRaft["Service"]

/** What the statuses of all kinds have in common. */
export type AnyStatus = Effect.Success<Administration["status"]>

export const hasMachines = (node: Administration): node is RaftNode["Service"] => "~machines" in node

/**
 * Whether the node has applied all that was committed before the call. A node that is being removed does not
 * count as caught up, because it must get no requests.
 */
export const isCaughtUp = (node: AnyNode): Effect.Effect<boolean> =>
  hasMachines(node)
    ? Effect.isSuccess(node.ready)
    : awaitApplied(node).pipe(
        Effect.timeout(node.config.electionTimeout),
        Effect.filterOrFail(() => !node["~autopilot"].isLeaving()),
        Effect.isSuccess
      )

/**
 * For a service, an entry is applied when the service has taken it from `applyCh`. Nothing announces that, so
 * the status is polled.
 */
const awaitApplied = (
  node: Raft.Raft["Service"] | OnDiskRaft["Service"]
): Effect.Effect<unknown, AnyRaftError> =>
  "propose" in node
    ? node.read(Effect.void)
    : Effect.flatMap(node.readIndex, (index) =>
        Effect.repeat(node.status, {
          until: ({ appliedIndex }) => appliedIndex >= index,
          schedule: Schedule.spaced("10 millis")
        })
      )
