/**
 * Runs a call on the leader, which may be this node or another one. If there is no leader, waits for one.
 * Proposals and reads use this to survive a change of leader.
 *
 * A call that fails with `NotLeader` has had no effect, so it is retried at the current leader. After the
 * request timeout it fails with `NoLeader`. Any other error fails the call immediately: after
 * `OutcomeUnknown` a retry could make a command take effect twice, and after `Overloaded` it would add to the
 * load.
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
  /** The node's current Raft state. */
  readonly state: () => NodeState.NodeState
  /** The monotonic clock, in milliseconds. */
  readonly nowMillis: () => number
  /** Why the node has stopped; `undefined` while it runs. */
  readonly stopped: () => Failure | undefined
  /**
   * Completes at the next change of the node's status (its role, term, leader or membership), or at
   * `dueMillis` on the monotonic clock. Don't yield between reading the state and calling this, or a change
   * in between will be missed.
   */
  readonly nextStatus: (dueMillis: number) => Effect.Effect<void>
}

/**
 * Calls `attempt` with the leader of the current term, and retries it when it fails with `NotLeader`. The
 * request timeout begins at `beganMillis`, or now if that is not given. It only ends the retries, and does
 * not interrupt a running attempt, which needs a timeout of its own.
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
      if (leader === null) return tryLater(null)
      return Effect.catchIf(attempt(leader, state.currentTerm), isNotLeader, () => tryLater(leader))
    })

    /**
     * Called when `tried` has turned out not to be the leader, or with `null` if no leader was known. Tries
     * again as soon as a different leader is known. If `tried` still seems to lead, it gets another attempt
     * after at most one heartbeat interval.
     */
    const tryLater = (tried: NodeId | null): Effect.Effect<A, Failure | NoLeader> => {
      if (Removal.isRemoved(node.state())) return Effect.fail(removed)
      const nowMillis = node.nowMillis()
      if (nowMillis >= deadlineMillis)
        return Effect.fail(new NoLeader({ waitedMillis: requestTimeoutMillis }))
      const leader = NodeState.leaderOf(node.state())
      const hasOtherLeader = leader !== null && leader !== tried
      // On a node that has stopped, `tryNow` fails with the reason.
      if (node.stopped() !== undefined || hasOtherLeader) return tryNow
      // A known leader refuses a call if it has stepped down or is transferring leadership. A call also fails
      // with `NotLeader` if it could not be sent, because the leader is disconnected or the send queue is
      // full. None of these lasts long, and some end without a status change, so we poll.
      const retryMillis = leader === null ? deadlineMillis : nowMillis + heartbeatIntervalMillis
      return Effect.andThen(node.nextStatus(Math.min(deadlineMillis, retryMillis)), tryNow)
    }

    return tryNow
  })

const isNotLeader = (reason: unknown): reason is NotLeader => reason instanceof NotLeader

/**
 * Implements `ObservedNode.nextStatus` as `next`. The node must fork `run`, which follows the status.
 *
 * Thousands of calls may wait for a leader, and a subscription for each would block the event loop at the
 * next change (0.4 s for 16,000). So they share one subscription, and calls with the same deadline share a
 * timer.
 */
export const makeStatusWatch = (
  status: SubscriptionRef.SubscriptionRef<AnnouncedStatus>,
  nowMillis: () => number,
  runFork: (effect: Effect.Effect<void>) => void
): { readonly next: ObservedNode["nextStatus"]; readonly run: Effect.Effect<void> } => {
  /** For each deadline, the Deferred on which its callers wait. */
  const byDeadline = new Map<number, Deferred.Deferred<void>>()

  const wake = (deadlineMillis: number, woken: Deferred.Deferred<void>): void => {
    // After a status change, the timer's fiber calls this a second time. By then a woken caller may be
    // waiting again, on a new Deferred for the same deadline, which must stay.
    if (byDeadline.get(deadlineMillis) === woken) byDeadline.delete(deadlineMillis)
    Deferred.doneUnsafe(woken, Effect.void)
  }

  const wakeAll = Effect.sync(() => {
    // Iterate over a copy, because a woken caller may wait again at once.
    for (const [deadlineMillis, woken] of Array.from(byDeadline)) wake(deadlineMillis, woken)
  })

  return {
    next: (dueMillis) => {
      // Timers have a resolution of one millisecond. If we rounded down, the callers would wake just before
      // their deadline, and wait again and again.
      const deadlineMillis = Math.ceil(dueMillis)
      const shared = byDeadline.get(deadlineMillis)
      if (shared !== undefined) return Deferred.await(shared)

      const woken = Deferred.makeUnsafe<void>()
      byDeadline.set(deadlineMillis, woken)
      const waitMillis = Math.max(1, Math.ceil(deadlineMillis - nowMillis()))
      const timer = Effect.timeoutOption(Deferred.await(woken), waitMillis)
      runFork(Effect.map(timer, () => wake(deadlineMillis, woken)))
      return Deferred.await(woken)
    },
    // Wake the callers when the node stops too, because stopping interrupts the timers.
    run: Effect.ensuring(
      Stream.runForEach(SubscriptionRef.changes(status), () => wakeAll),
      wakeAll
    )
  }
}
