/**
 * An election takes a moment. If requests of remote clients failed meanwhile, the clients would have to
 * search for the new leader. So the requests wait, at most for an election timeout. When there is a leader,
 * they are retried: this node processes them if it is the leader; otherwise the client is redirected.
 */
import * as Effect from "effect/Effect"
import { NotLeader, type SpecificReason } from "../../../RaftError.ts"
import type { ObservedNode } from "../../raft/calls/AtLeader.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import * as Membership from "../../raft/model/Membership.ts"

/** A leader counts as lost when the connection to it broke. */
const isLeaderless = (state: NodeState.NodeState): boolean =>
  state.role._tag === "Follower"
    ? state.role.leader === null || state.role.leaderContactMillis === Number.NEGATIVE_INFINITY
    : NodeState.leaderOf(state) === null

/** Whether the node knows no leader, but will learn of the next one because it is a member. */
export const isLeaderUnknown = (node: ObservedNode): boolean => {
  const state = node.state()
  return (
    node.stopped() === undefined && isLeaderless(state) && Membership.isMember(state.membership, state.self)
  )
}

/** Repeats a request of this size that fails with `NotLeader` while there is no leader. */
export type AwaitLeader = <A>(
  request: Effect.Effect<A, SpecificReason>,
  bytes: number
) => Effect.Effect<A, SpecificReason>

export const make = (node: ObservedNode): AwaitLeader => {
  const { electionTimeoutMillis, maxUncommittedBytes } = node.state().config
  let waitingBytes = 0

  const awaitLeader = Effect.fnUntraced(function* (dueMillis: number) {
    if (waitingBytes > maxUncommittedBytes) return yield* new NotLeader({ leader: null })
    while (isLeaderUnknown(node)) {
      if (node.nowMillis() >= dueMillis) return yield* new NotLeader({ leader: null })
      yield* node.nextStatus(dueMillis)
    }
    return undefined
  })

  const retry = <A>(
    request: Effect.Effect<A, SpecificReason>,
    bytes: number,
    dueMillis?: number
  ): Effect.Effect<A, SpecificReason> =>
    Effect.catch(request, (reason) => {
      if (reason._tag !== "NotLeader" || !isLeaderUnknown(node)) return Effect.fail(reason)
      const due = dueMillis ?? node.nowMillis() + electionTimeoutMillis
      return Effect.acquireUseRelease(
        Effect.sync(() => (waitingBytes += bytes)),
        () => awaitLeader(due),
        () => Effect.sync(() => (waitingBytes -= bytes))
      ).pipe(Effect.andThen(() => retry(request, bytes, due)))
    })

  return retry
}
