/**
 * The admin API and `NodeRaft.launch` work on `RaftNode.Administration`, which both kinds of nodes have: a node with state
 * machines (`RaftNode`), and one under a service of the user's own (`Raft`). These functions cover their differences.
 */
import type * as Raft from "@effect-raft/core/Raft"
import type { Administration, RaftNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

export type AnyNode = RaftNode["Service"] | Raft.Raft["Service"]

/** What the statuses of both kinds have in common. */
export type AnyStatus = Effect.Success<Administration["status"]>

export const hasMachines = (node: Administration): node is RaftNode["Service"] => "~machines" in node

/**
 * Whether the node has applied all that was committed before the call. For a service, an entry is applied when the service
 * has taken it from `applyCh`. Nothing announces that, so the status is polled, for at most an election timeout.
 * A node that is being removed does not count as caught up, because it must get no requests.
 */
export const isCaughtUp = (node: AnyNode): Effect.Effect<boolean> =>
  hasMachines(node)
    ? Effect.isSuccess(node.ready)
    : node.readIndex.pipe(
        Effect.flatMap((index) =>
          Effect.repeat(node.status, {
            until: ({ appliedIndex }) => appliedIndex >= index,
            schedule: Schedule.spaced("10 millis")
          })
        ),
        Effect.timeout(node.config.electionTimeout),
        Effect.filterOrFail(() => !node["~autopilot"].isLeaving()),
        Effect.isSuccess
      )
