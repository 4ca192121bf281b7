/**
 * Holds the requests of remote clients during an election. If they failed with `NotLeader` while there is no
 * leader to redirect to, each client would have to search for the new one. So a request waits, for at most an
 * election timeout, and is retried when there is a leader. If that is this node, it processes the request.
 * Otherwise the request fails with a `NotLeader` that names the leader, and the client is redirected.
 */
import * as Effect from "effect/Effect"
import { NotLeader, type SpecificReason } from "../../../RaftError.ts"
import type { ObservedNode } from "../../raft/calls/AtLeader.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import * as Membership from "../../raft/model/Membership.ts"

/** Whether the node knows no leader, or has lost its connection to the one that it knows. */
const isLeaderless = (state: NodeState.NodeState): boolean => {
  const { role } = state
  if (role._tag !== "Follower") return NodeState.leaderOf(state) === null
  // When a follower gives up on its leader because their connection has broken, it still names that leader,
  // but resets the time of their last contact (see `Election.onPeerLost`).
  const isDisconnected = role.leaderContactMillis === Number.NEGATIVE_INFINITY
  return role.leader === null || isDisconnected
}

/**
 * Whether it is worth waiting for a leader: the node has none, but will learn of the next one, because it is
 * a running member.
 */
export const isLeaderUnknown = (node: ObservedNode): boolean => {
  const state = node.state()
  return (
    node.stopped() === undefined && isLeaderless(state) && Membership.isMember(state.membership, state.self)
  )
}

/**
 * Runs `request`. Whenever that fails with `NotLeader` while there is no leader, waits for one and runs it
 * again. `bytes` is the size of the request, which counts towards the limit on waiting requests.
 */
export type AwaitLeader = <A>(
  request: Effect.Effect<A, SpecificReason>,
  bytes: number
) => Effect.Effect<A, SpecificReason>

/** All connections of a node share one `AwaitLeader`, and so its limit. */
export const make = (node: ObservedNode): AwaitLeader => {
  const { electionTimeoutMillis, maxUncommittedBytes } = node.state().config
  /**
   * The total size of the waiting requests. `maxUncommittedBytes` limits it, to bound their memory.
   */
  let waitingBytes = 0

  /**
   * Waits until a leader is known, or the node stops or is removed. `waitingBytes` must already include the
   * request.
   */
  const awaitLeader = Effect.fnUntraced(function* (dueMillis: number) {
    if (waitingBytes > maxUncommittedBytes) return yield* new NotLeader({ leader: null })
    while (isLeaderUnknown(node)) {
      if (node.nowMillis() >= dueMillis) return yield* new NotLeader({ leader: null })
      yield* node.nextStatus(dueMillis)
    }
    return undefined
  })

  /** `dueMillis` is set after the first failure, so that all waits of one request share a deadline. */
  const runWithRetries = <A>(
    request: Effect.Effect<A, SpecificReason>,
    bytes: number,
    dueMillis?: number
  ): Effect.Effect<A, SpecificReason> =>
    Effect.catch(request, (reason) => {
      if (reason._tag !== "NotLeader" || !isLeaderUnknown(node)) return Effect.fail(reason)
      const deadlineMillis = dueMillis ?? node.nowMillis() + electionTimeoutMillis
      const leaderKnown = Effect.acquireUseRelease(
        Effect.sync(() => {
          waitingBytes += bytes
        }),
        () => awaitLeader(deadlineMillis),
        () =>
          Effect.sync(() => {
            waitingBytes -= bytes
          })
      )
      return Effect.andThen(leaderKnown, () => runWithRetries(request, bytes, deadlineMillis))
    })

  return runWithRetries
}
