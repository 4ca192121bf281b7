/**
 * Operator calls: membership changes and leadership transfers.
 *
 * Like client requests, they go through the mailbox to the rules. They complete with the rules' result, or
 * fail after the request timeout.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import { MembershipRejected, TransferFailed } from "../errors/AdminErrors.ts"
import type { Stop } from "../errors/Reason.ts"
import { NotLeader, OutcomeUnknown, type Overloaded } from "../errors/Unavailable.ts"
import type { Endpoint } from "../ports/RaftTransport.ts"
import type { Action, MembershipAppended, TransferRefusal } from "../consensus/Action.ts"
import type { MembershipRequested, TransferRequested } from "../consensus/Event.ts"
import { leaderOf, type NodeState } from "../consensus/NodeState.ts"
import type { EntryId } from "../model/LogEntry.ts"
import type { Membership, MembershipChange, MembershipRejection } from "../model/Membership.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { TransferKind } from "../model/RaftMessage.ts"
import type { Refusals } from "../model/NodeStatus.ts"
import type { Term } from "../model/Term.ts"

type Refusal = NotLeader | Overloaded | Stop
type ChangeFailure = MembershipRejected | OutcomeUnknown | Refusal

export interface Options {
  readonly config: ResolvedConfig
  /** Adds a request to the mailbox, or returns why it is refused. */
  readonly offerRequest: (event: MembershipRequested | TransferRequested) => Overloaded | Stop | undefined
  readonly endpoint: Endpoint
  /** The peers whose handshakes fail. */
  readonly refusals: () => Refusals
  readonly reachability: {
    readonly hasQuorum: () => boolean
    readonly isConnected: (peer: NodeId) => boolean
  }
}

export type AdminCalls = ReturnType<typeof make>

export const make = (options: Options) => {
  const { endpoint, reachability } = options
  /** Pending changes, each with its index and term in this leader's log. */
  const changes = new PendingRequests<EntryId, Membership, MembershipRejected | OutcomeUnknown>(options)
  /** Pending transfers, each with its target and the term in which it began. */
  const transfers = new PendingRequests<TransferBegun, NodeId, TransferFailed>(options)

  /** Changes the membership if this node is the leader. Completes when the change is committed. */
  const changeMembership = (change: MembershipChange): Effect.Effect<Membership, ChangeFailure> =>
    Effect.suspend(() => {
      const address = "address" in change ? change.address : undefined
      const detail = address === undefined ? undefined : endpoint.validateAddress(address)
      if (address !== undefined && detail !== undefined)
        return Effect.fail(new MembershipRejected({ rejection: { _tag: "InvalidAddress", address, detail } }))
      return changes.run(
        (requestId) => ({ _tag: "MembershipRequested", requestId, change }),
        (position) => new OutcomeUnknown({ ...position, detail: "the change is not committed yet" })
      )
    })

  /**
   * Transfers leadership to `to`, or to the best successor. Completes when this node knows the next leader.
   */
  const transferLeadership = (
    to: NodeId | null,
    kind: TransferKind
  ): Effect.Effect<NodeId, TransferFailed | Refusal> =>
    transfers.run(
      (requestId) => ({ _tag: "TransferRequested", requestId, to, kind }),
      () => unfinished(to, "no new leader is known yet")
    )

  /** This leader has stepped down. Another leader may complete or undo the changes in its log. */
  const failBegunChanges = (): void => {
    const detail = "the leader stepped down before the change was complete"
    changes.endWhere((position) => position && Effect.fail(new OutcomeUnknown({ ...position, detail })))
  }

  /** Why an ongoing transfer to `to` can no longer succeed, if that is known. */
  const findBlocker = (to: NodeId, wasConnected: boolean): string | undefined => {
    if (wasConnected && !reachability.isConnected(to)) return `the connection to ${to} was lost`
    return reachability.hasQuorum() ? undefined : "this node is not connected to a majority of the voters"
  }

  /**
   * Settles the transfers that began in an earlier term than the current leader's, and those that cannot
   * succeed.
   */
  const settleTransfers = (state: NodeState): void => {
    if (transfers.isEmpty) return
    const leader = leaderOf(state)
    transfers.endWhere((begun) => {
      if (begun === undefined) return undefined
      if (leader === null || state.currentTerm <= begun.term) {
        const detail = findBlocker(begun.to, begun.wasConnected)
        return detail === undefined ? undefined : Effect.fail(unfinished(begun.to, detail))
      }
      return leader === begun.to
        ? Effect.succeed(leader)
        : Effect.fail(unfinished(begun.to, `${leader} was elected instead`))
    })
  }

  const answer = (action: Action, state: NodeState): void => {
    switch (action._tag) {
      case "MembershipRefused":
        return changes.end(action.requestId, Effect.fail(rejected(action.reason, state, options)))
      case "MembershipSettled":
        return changes.endWhere((position) =>
          position !== undefined && position.index <= action.index
            ? Effect.succeed(action.membership)
            : undefined
        )
      case "TransferBegun":
        return transfers.begin(action.requestId, {
          to: action.to,
          term: state.currentTerm,
          wasConnected: reachability.isConnected(action.to)
        })
      case "TransferRefused":
        if (action.reason === "AlreadyLeader")
          return transfers.end(action.requestId, Effect.succeed(state.self))
        return transfers.end(
          action.requestId,
          Effect.fail(
            action.reason === "NotLeader"
              ? new NotLeader({ leader: leaderOf(state) })
              : new TransferFailed({
                  to: action.to,
                  detail: transferFailures[action.reason],
                  ...(["InProgress", "NoSuccessor"].includes(action.reason) && { isTemporary: true })
                })
          )
        )
      case "TransferAbandoned": {
        const detail = reachability.isConnected(action.to)
          ? `${action.to} did not take over in time`
          : `${action.to} did not take over, because it is not connected`
        return transfers.end(action.requestId, Effect.fail(unfinished(action.to, detail)))
      }
      default:
        return undefined
    }
  }

  return {
    changeMembership,
    transferLeadership,
    /**
     * A membership change is in this leader's log, and other nodes may get it. Call it before the log is
     * written.
     */
    onAppended: ({ index, requestId, term }: MembershipAppended) => changes.begin(requestId, { index, term }),
    /** Call this after every turn. Answers the calls that are complete. */
    onTurn: (before: NodeState, after: NodeState, actions: ReadonlyArray<Action>) => {
      for (const action of actions) answer(action, after)
      if (before.role._tag === "Leader" && after.role._tag !== "Leader") failBegunChanges()
      settleTransfers(after)
    },
    /** Called when the node stops. */
    failAll: (reason: Stop) => {
      failBegunChanges()
      changes.endWhere(() => Effect.fail(reason))
      transfers.endWhere((begun) =>
        Effect.fail(begun === undefined ? reason : unfinished(begun.to, reason.message))
      )
    }
  }
}

/**
 * The error for a transfer that failed without being refused, so the leader may have changed or may still
 * change.
 */
const unfinished = (to: NodeId | null, detail: string) => new TransferFailed({ to, detail, hasBegun: true })

const rejected = (
  reason: "NotLeader" | MembershipRejection,
  state: NodeState,
  { refusals }: Options
): MembershipRejected | NotLeader => {
  if (reason === "NotLeader") return new NotLeader({ leader: leaderOf(state) })
  // The rules see only that the learner has no entries, not why.
  const refusal =
    reason._tag === "LearnerLags" ? refusals().find(({ nodeId }) => nodeId === reason.nodeId) : undefined
  return new MembershipRejected({
    rejection: refusal ? { _tag: "LearnerRejected", nodeId: refusal.nodeId, detail: refusal.reason } : reason
  })
}

const transferFailures: Readonly<Record<Exclude<TransferRefusal, "NotLeader" | "AlreadyLeader">, string>> = {
  InProgress: "another transfer is in progress; wait for it to finish",
  NoSuccessor: "the leader is not in contact with another voter that could take over",
  ClockAhead: "its clock is far ahead of the majority's, so timers would fire early; correct the clock first",
  NotAVoter: "only a voter can become the leader; the status shows the voters"
}

interface TransferBegun {
  readonly to: NodeId
  readonly term: Term
  /** A target that was not connected gets an election timeout to come back. */
  readonly wasConnected: boolean
}

/** A call that is waiting for the outcome of a request. `begun` is set once the request is under way. */
interface PendingRequest<Begun, A, E> {
  readonly outcome: Deferred.Deferred<A, E | Refusal>
  begun: Begun | undefined
}

class PendingRequests<Begun, A, E> {
  private readonly byId = new Map<number, PendingRequest<Begun, A, E>>()
  private nextId = 0
  private readonly options: Options

  constructor(options: Options) {
    this.options = options
  }

  get isEmpty(): boolean {
    return this.byId.size === 0
  }

  /** Passes a request to the rules and waits for its outcome. */
  run(
    toEvent: (requestId: number) => MembershipRequested | TransferRequested,
    onTimeout: (begun: Begun | undefined) => E
  ): Effect.Effect<A, E | Refusal> {
    return Effect.suspend(() => {
      const { config, offerRequest } = this.options
      const requestId = this.nextId++
      const pending: PendingRequest<Begun, A, E> = { outcome: Deferred.makeUnsafe(), begun: undefined }
      this.byId.set(requestId, pending)
      const refusal = offerRequest(toEvent(requestId))
      if (refusal !== undefined) this.end(requestId, Effect.fail(refusal))
      return Deferred.await(pending.outcome).pipe(
        Effect.timeoutOrElse({
          duration: config.requestTimeoutMillis,
          orElse: () => Effect.fail(onTimeout(pending.begun))
        }),
        Effect.ensuring(Effect.sync(() => this.byId.delete(requestId)))
      )
    })
  }

  /** Records that the request is under way. */
  begin(requestId: number, begun: Begun): void {
    const pending = this.byId.get(requestId)
    if (pending !== undefined) pending.begun = begun
  }

  end(requestId: number, outcome: Effect.Effect<A, E | Refusal>): void {
    const pending = this.byId.get(requestId)
    this.byId.delete(requestId)
    if (pending !== undefined) Deferred.doneUnsafe(pending.outcome, outcome)
  }

  /** Completes the requests for which `outcomeOf` returns an outcome. */
  endWhere(outcomeOf: (begun: Begun | undefined) => Effect.Effect<A, E | Refusal> | undefined): void {
    for (const [requestId, { begun }] of Array.from(this.byId)) {
      const outcome = outcomeOf(begun)
      if (outcome !== undefined) this.end(requestId, outcome)
    }
  }
}
