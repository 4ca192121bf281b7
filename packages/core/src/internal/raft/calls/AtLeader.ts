/**
 * Runs a call on the leader, which may be this node or another one. If there is no leader, waits for one.
 *
 * A call that fails with `NotLeader` is retried at the current leader until the request timeout. Any other
 * error fails the call immediately: after `OutcomeUnknown` a command could take effect twice, and after
 * `Overloaded` a retry would add to the load.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type { Reason } from "../errors/Reason.ts"
import { NoLeader, NotLeader, removed } from "../errors/Unavailable.ts"
import * as NodeState from "../consensus/NodeState.ts"
import * as Removal from "../consensus/Removal.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { AnnouncedStatus } from "../model/NodeStatus.ts"
import type { Term } from "../model/Term.ts"

/**
 * What these calls need to know about their node. `Failure` covers both Raft's reasons and the application's.
 */
export interface ObservedNode<Failure = Reason> {
  /** The state as of the last turn. */
  readonly state: () => NodeState.NodeState
  /** The monotonic clock, in milliseconds. */
  readonly nowMillis: () => number
  /** Why the node has stopped; `undefined` while it runs. */
  readonly stopped: () => Failure | undefined
  /**
   * Completes at the next status change, or at `dueMillis` on the monotonic clock. Call it in the same step
   * that read the state, or a change in between will be missed.
   */
  readonly nextStatus: (dueMillis: number) => Effect.Effect<void>
}

/**
 * Implements `nextStatus`. Thousands of calls may wait for a leader, and a subscription for each would block
 * the event loop at the next change (0.4 s for 16,000). So they share one subscription, and calls with the
 * same deadline share a timer.
 */
export const makeStatusWatch = (
  status: SubscriptionRef.SubscriptionRef<AnnouncedStatus>,
  nowMillis: () => number,
  runFork: (effect: Effect.Effect<void>) => void
): { readonly next: ObservedNode["nextStatus"]; readonly run: Effect.Effect<void> } => {
  const byDeadline = new Map<number, Deferred.Deferred<void>>()
  const wake = ([due, woken]: readonly [number, Deferred.Deferred<void>]): void => {
    if (byDeadline.get(due) === woken) byDeadline.delete(due)
    Deferred.doneUnsafe(woken, Effect.void)
  }
  const wakeAll = Effect.sync(() => Array.from(byDeadline).forEach(wake))
  return {
    next: (dueMillis) => {
      // Timers have a resolution of one millisecond. Rounding down would wake the callers again and again.
      const due = Math.ceil(dueMillis)
      const shared = byDeadline.get(due)
      if (shared !== undefined) return Deferred.await(shared)
      const woken = Deferred.makeUnsafe<void>()
      byDeadline.set(due, woken)
      const timer = Effect.timeoutOption(Deferred.await(woken), Math.max(1, Math.ceil(due - nowMillis())))
      runFork(Effect.map(timer, () => wake([due, woken])))
      return Deferred.await(woken)
    },
    // Wake the callers when the node stops too, because stopping interrupts the timers.
    run: Effect.ensuring(
      Stream.runForEach(SubscriptionRef.changes(status), () => wakeAll),
      wakeAll
    )
  }
}

/**
 * Runs `attempt` at the leader of the current term, and retries it when it fails with `NotLeader`. The
 * request timeout begins at `beganMillis`, or now if that is not given.
 */
export const atLeader = <A, Failure>(
  node: ObservedNode<Failure>,
  attempt: (leader: NodeId, term: Term) => Effect.Effect<A, Failure | NotLeader>,
  beganMillis?: number
): Effect.Effect<A, Failure | NoLeader> =>
  Effect.suspend(() => {
    const { heartbeatIntervalMillis, requestTimeoutMillis } = node.state().config
    const deadlineMillis = (beganMillis ?? node.nowMillis()) + requestTimeoutMillis

    const tryNow: Effect.Effect<A, Failure | NoLeader> = Effect.suspend(() => {
      const reason = node.stopped()
      if (reason !== undefined) return Effect.fail(reason)
      const state = node.state()
      const leader = NodeState.leaderOf(state)
      return leader === null
        ? tryLater(leader)
        : Effect.catchIf(attempt(leader, state.currentTerm), isNotLeader, () => tryLater(leader))
    })

    /**
     * Called when `tried` turns out not to be the leader. Waits for a different leader, or for one heartbeat
     * interval.
     */
    const tryLater = (tried: NodeId | null): Effect.Effect<A, Failure | NoLeader> => {
      if (Removal.isRemoved(node.state())) return Effect.fail(removed)
      const nowMillis = node.nowMillis()
      if (nowMillis >= deadlineMillis)
        return Effect.fail(new NoLeader({ waitedMillis: requestTimeoutMillis }))
      const leader = NodeState.leaderOf(node.state())
      if (node.stopped() !== undefined || (leader !== null && leader !== tried)) return tryNow
      // A known leader refuses a call if it has stepped down or is transferring leadership, and misses it if
      // it is disconnected or its send queue is full. None of these lasts long.
      const retryMillis = leader === null ? deadlineMillis : nowMillis + heartbeatIntervalMillis
      return Effect.andThen(node.nextStatus(Math.min(deadlineMillis, retryMillis)), tryNow)
    }

    return tryNow
  })

const isNotLeader = (reason: unknown): reason is NotLeader => reason instanceof NotLeader
