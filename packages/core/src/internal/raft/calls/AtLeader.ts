/**
 * Runs a call at the leader: this node, another one, or none for a while.
 *
 * A call that fails with `NotLeader` is retried at the current leader until the request timeout. Every other error ends
 * the call at once: after `OutcomeUnknown` a command could take effect twice, and after `Overloaded` a retry would add
 * to the load.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type { Reason } from "../errors/Reason.ts"
import { NoLeader, NotLeader } from "../errors/Unavailable.ts"
import * as NodeState from "../consensus/NodeState.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { AnnouncedStatus } from "../model/NodeStatus.ts"
import type { Term } from "../model/Term.ts"

/** What these calls need to know about their node. `Failure` are the reasons of Raft and of its application. */
export interface ObservedNode<Failure = Reason> {
  /** The state as of the last turn. */
  readonly state: () => NodeState.NodeState
  /** The monotonic clock, in milliseconds. */
  readonly nowMillis: () => number
  /** Why the node has stopped; `undefined` while it runs. */
  readonly stopped: () => Failure | undefined
  /**
   * Completes at the next change of the status after this call, or at `dueMillis` of the monotonic clock. Call it in the
   * same step that has looked at the state; otherwise a change in between is missed.
   */
  readonly nextStatus: (dueMillis: number) => Effect.Effect<void>
}

/**
 * Implements `nextStatus`. Thousands of calls may wait for a leader, and a subscription for each would block the event
 * loop at the next change (0.4 s for 16,000). So they share one, and those with the same deadline share a timer.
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
    // Also when the node stops, which interrupts the timers.
    run: Effect.ensuring(
      Stream.runForEach(SubscriptionRef.changes(status), () => wakeAll),
      wakeAll
    )
  }
}

/**
 * Runs `attempt` at the leader of the current term, and retries it when it fails with `NotLeader`. The request timeout
 * begins at `beganMillis`, or now if that is not given.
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

    /** The node `tried` does not lead: waits for another leader, or for a heartbeat interval. */
    const tryLater = (tried: NodeId | null): Effect.Effect<A, Failure | NoLeader> => {
      const nowMillis = node.nowMillis()
      if (nowMillis >= deadlineMillis)
        return Effect.fail(new NoLeader({ waitedMillis: requestTimeoutMillis }))
      const leader = NodeState.leaderOf(node.state())
      if (node.stopped() !== undefined || (leader !== null && leader !== tried)) return tryNow
      // A known leader refuses because it has stepped down or transfers its leadership, or it did not get the call
      // because it is not connected or the queue to it is full. None of this lasts long.
      const retryMillis = leader === null ? deadlineMillis : nowMillis + heartbeatIntervalMillis
      return Effect.andThen(node.nextStatus(Math.min(deadlineMillis, retryMillis)), tryNow)
    }

    return tryNow
  })

const isNotLeader = (reason: unknown): reason is NotLeader => reason instanceof NotLeader
