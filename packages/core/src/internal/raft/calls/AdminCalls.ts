/**
 * The calls that change the membership or transfer leadership, for operators, the autopilot and the node
 * itself.
 *
 * Each call gets a request id, and puts a request into the node's mailbox. In its next turn (batch of
 * events), the node passes the request to the rules, the pure functions in `consensus`. The rules report what
 * became of it with actions, in that turn and in later ones. `onTurn` turns those actions into the outcomes
 * of the calls.
 *
 * A request has _begun_ once the change is in the leader's log, or the transfer has started. A call that
 * fails after that, or that reaches the request timeout, may still take effect, and its error says so.
 */
import * as Effect from "effect/Effect"
import { MembershipRejected, TransferFailed } from "../errors/AdminErrors.ts"
import type { Stop } from "../errors/Reason.ts"
import { NotLeader, OutcomeUnknown } from "../errors/Unavailable.ts"
import type { Endpoint } from "../ports/RaftTransport.ts"
import type { Action, MembershipAppended, TransferRefusal, TransferRefused } from "../consensus/Action.ts"
import { leaderOf, type NodeState } from "../consensus/NodeState.ts"
import type { EntryId } from "../model/LogEntry.ts"
import type { Membership, MembershipChange, MembershipRejection } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { TransferKind } from "../model/RaftMessage.ts"
import type { Refusals } from "../model/NodeStatus.ts"
import type { Term } from "../model/Term.ts"
import { AdminRequests, type Refusal, type RequestOptions } from "./AdminRequests.ts"

type ChangeFailure = MembershipRejected | OutcomeUnknown | Refusal

export interface Options extends RequestOptions {
  /** The node's transport, which knows whether a member's address is valid. */
  readonly endpoint: Endpoint
  /** The peers whose handshakes with this node fail, and why. */
  readonly refusals: () => Refusals
  readonly reachability: {
    readonly hasQuorum: () => boolean
    readonly isConnected: (peer: NodeId) => boolean
  }
}

export type AdminCalls = ReturnType<typeof make>

export const make = (options: Options) => {
  const { endpoint, reachability } = options
  /** The pending membership changes. One that has begun has the index and term of its entry in the log. */
  const changes = new AdminRequests<EntryId, Membership, MembershipRejected | OutcomeUnknown>(options)
  /** The pending leadership transfers. Each succeeds with the id of the new leader. */
  const transfers = new AdminRequests<RunningTransfer, NodeId, TransferFailed>(options)

  /** Changes the membership if this node is the leader. Completes when the change is committed. */
  const changeMembership = (change: MembershipChange): Effect.Effect<Membership, ChangeFailure> =>
    Effect.suspend(() => {
      const address = "address" in change ? change.address : undefined
      if (address !== undefined) {
        const detail = endpoint.validateAddress(address)
        if (detail !== undefined)
          return Effect.fail(
            new MembershipRejected({ rejection: { _tag: "InvalidAddress", address, detail } })
          )
      }
      return changes.run(
        (requestId) => ({ _tag: "MembershipRequested", requestId, change }),
        (entry) => new OutcomeUnknown({ ...entry, detail: "the change is not committed yet" })
      )
    })

  /**
   * Transfers leadership to `to`, or to the best successor if that is `null`. Completes when this node knows
   * the next leader.
   */
  const transferLeadership = (
    to: NodeId | null,
    kind: TransferKind
  ): Effect.Effect<NodeId, TransferFailed | Refusal> =>
    transfers.run(
      (requestId) => ({ _tag: "TransferRequested", requestId, to, kind }),
      () => unfinishedTransfer(to, "no new leader is known yet")
    )

  /**
   * Called when this node stops leading. Fails the changes that are in its log with `OutcomeUnknown`, because
   * the next leader may either complete or undo them.
   */
  const failBegunChanges = (): void => {
    const detail = "the leader stepped down before the change was complete"
    changes.endBegunWhere((entry) => Effect.fail(new OutcomeUnknown({ ...entry, detail })))
  }

  /** Why a running transfer can no longer succeed, if that is known. */
  const findBlocker = ({ to, wasConnected }: RunningTransfer): string | undefined => {
    if (wasConnected && !reachability.isConnected(to)) return `the connection to ${to} was lost`
    return reachability.hasQuorum() ? undefined : "this node is not connected to a majority of the voters"
  }

  /**
   * Ends the running transfers whose result is known. Once a later term has a leader, a transfer has
   * succeeded if that leader is its target, and has failed otherwise. Before that, it fails early if it
   * cannot succeed, so that its caller need not wait for the timeout.
   */
  const settleTransfers = (state: NodeState): void => {
    if (transfers.isEmpty) return
    const leader = leaderOf(state)
    transfers.endBegunWhere((transfer) => {
      const hasNewLeader = leader !== null && state.currentTerm > transfer.term
      if (hasNewLeader) {
        return leader === transfer.to
          ? Effect.succeed(leader)
          : Effect.fail(unfinishedTransfer(transfer.to, `${leader} was elected instead`))
      }
      const blocker = findBlocker(transfer)
      return blocker === undefined ? undefined : Effect.fail(unfinishedTransfer(transfer.to, blocker))
    })
  }

  /** Updates or ends the calls that an action of the rules concerns. `state` is the state after the turn. */
  const onAction = (action: Action, state: NodeState): void => {
    switch (action._tag) {
      case "MembershipRefused":
        return changes.end(action.requestId, Effect.fail(toChangeError(action.reason, state, options)))
      case "MembershipSettled":
        // The membership at `action.index` is committed and not joint, so every change up to there is
        // complete.
        return changes.endBegunWhere((entry) =>
          entry.index <= action.index ? Effect.succeed(action.membership) : undefined
        )
      case "TransferBegun":
        return transfers.begin(action.requestId, {
          to: action.to,
          term: state.currentTerm,
          wasConnected: reachability.isConnected(action.to)
        })
      case "TransferRefused":
        return transfers.end(action.requestId, outcomeOfRefusedTransfer(action, state))
      case "TransferAbandoned": {
        const detail = reachability.isConnected(action.to)
          ? `${action.to} did not take over in time`
          : `${action.to} did not take over, because it is not connected`
        return transfers.end(action.requestId, Effect.fail(unfinishedTransfer(action.to, detail)))
      }
      default:
        return undefined
    }
  }

  return {
    changeMembership,
    transferLeadership,
    /**
     * Records that a membership change is in this leader's log. Call it before the log is written: from then
     * on other nodes may get the change, so a failure of the call must no longer claim that it had no
     * effect.
     */
    onAppended: ({ index, requestId, term }: MembershipAppended) => changes.begin(requestId, { index, term }),
    /** Call this after every turn. Answers the calls that are complete. */
    onTurn: (before: NodeState, after: NodeState, actions: ReadonlyArray<Action>) => {
      for (const action of actions) onAction(action, after)
      if (before.role._tag === "Leader" && after.role._tag !== "Leader") failBegunChanges()
      settleTransfers(after)
    },
    /**
     * Called when the node stops. Requests that have begun fail with an unknown outcome, and the others with
     * `reason`.
     */
    failAll: (reason: Stop) => {
      failBegunChanges()
      changes.endWhere(() => Effect.fail(reason))
      transfers.endWhere((transfer) =>
        Effect.fail(transfer === undefined ? reason : unfinishedTransfer(transfer.to, reason.message))
      )
    }
  }
}

/**
 * The error for a transfer that failed without being refused, so the leader may have changed or may still
 * change.
 */
const unfinishedTransfer = (to: NodeId | null, detail: string) =>
  new TransferFailed({ to, detail, hasBegun: true })

/** The error for a membership change that the rules have refused. */
const toChangeError = (
  reason: "NotLeader" | MembershipRejection,
  state: NodeState,
  { refusals }: Options
): MembershipRejected | NotLeader => {
  if (reason === "NotLeader") return new NotLeader({ leader: leaderOf(state) })
  // The rules see only that a learner lags, not why. If its handshake fails, that is the cause, and the
  // operator needs to know it.
  const refusal =
    reason._tag === "LearnerLags" ? refusals().find(({ nodeId }) => nodeId === reason.nodeId) : undefined
  if (refusal === undefined) return new MembershipRejected({ rejection: reason })
  return new MembershipRejected({
    rejection: { _tag: "LearnerRejected", nodeId: refusal.nodeId, detail: refusal.reason }
  })
}

/** The outcome of a transfer that the rules did not begin. If the target already leads, that is a success. */
const outcomeOfRefusedTransfer = (
  { reason, to }: TransferRefused,
  state: NodeState
): Effect.Effect<NodeId, NotLeader | TransferFailed> => {
  if (reason === "AlreadyLeader") return Effect.succeed(state.self)
  if (reason === "NotLeader") return Effect.fail(new NotLeader({ leader: leaderOf(state) }))
  const detail = refusalDetails[reason]
  const isTemporary = reason === "InProgress" || reason === "NoSuccessor"
  return Effect.fail(new TransferFailed(isTemporary ? { to, detail, isTemporary } : { to, detail }))
}

const refusalDetails: Readonly<Record<Exclude<TransferRefusal, "NotLeader" | "AlreadyLeader">, string>> = {
  InProgress: "another transfer is in progress; wait for it to finish",
  NoSuccessor: "the leader is not in contact with another voter that could take over",
  ClockAhead: "its clock is far ahead of the majority's, so timers would fire early; correct the clock first",
  NotAVoter: "only a voter can become the leader; the status shows the voters"
}

/** A transfer that has begun. */
interface RunningTransfer {
  readonly to: NodeId
  /** The term in which it began. */
  readonly term: Term
  /**
   * Whether the target was connected then. If so, the transfer fails as soon as the connection is lost. If
   * not, the target gets an election timeout to come back.
   */
  readonly wasConnected: boolean
}
