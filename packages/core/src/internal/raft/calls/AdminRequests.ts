/**
 * Keeps track of the membership changes or the leadership transfers for which callers of `AdminCalls` are
 * waiting. Each request gets an id, and goes through the node's mailbox to the rules, the pure functions in
 * `consensus`. It has _begun_ once the change is in the leader's log, or the transfer has started.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { MembershipRequested, TransferRequested } from "../consensus/Event.ts"
import type { Stop } from "../errors/Reason.ts"
import type { NotLeader, Overloaded } from "../errors/Unavailable.ts"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"

/** The reasons for which either kind of request can fail before it has begun. */
export type Refusal = NotLeader | Overloaded | Stop

export interface RequestOptions {
  readonly config: ResolvedConfig
  /** Adds a request to the mailbox, or returns why it is refused. */
  readonly offerRequest: (event: MembershipRequested | TransferRequested) => Overloaded | Stop | undefined
}

/** A call that is waiting for the outcome of a request. `begun` is set once the request is under way. */
interface PendingRequest<Begun, A, E> {
  readonly outcome: Deferred.Deferred<A, E | Refusal>
  begun: Begun | undefined
}

/**
 * The pending calls of one kind, by request id. `Begun` is what is known about a request once it has begun. A
 * call succeeds with an `A`, or fails with an `E` or a {@link Refusal}.
 */
export class AdminRequests<Begun, A, E> {
  private readonly byId = new Map<number, PendingRequest<Begun, A, E>>()
  private nextId = 0
  private readonly options: RequestOptions

  constructor(options: RequestOptions) {
    this.options = options
  }

  get isEmpty(): boolean {
    return this.byId.size === 0
  }

  /**
   * Passes a request to the rules, and waits for its outcome. At the request timeout it fails with the error
   * that `onTimeout` returns. Neither a timeout nor an interruption withdraws the request.
   */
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

  /** Completes a call, unless it has already ended. Its caller may resume before this method returns. */
  end(requestId: number, outcome: Effect.Effect<A, E | Refusal>): void {
    const pending = this.byId.get(requestId)
    this.byId.delete(requestId)
    if (pending !== undefined) Deferred.doneUnsafe(pending.outcome, outcome)
  }

  /** Like `endWhere`, but leaves the requests that have not begun alone. */
  endBegunWhere(outcomeOf: (begun: Begun) => Effect.Effect<A, E | Refusal> | undefined): void {
    this.endWhere((begun) => (begun === undefined ? undefined : outcomeOf(begun)))
  }

  /**
   * Completes the calls for which `outcomeOf` returns an outcome. It gets `undefined` for a request that has
   * not begun.
   */
  endWhere(outcomeOf: (begun: Begun | undefined) => Effect.Effect<A, E | Refusal> | undefined): void {
    // Iterate over a copy, because a caller that resumes may add its next request.
    for (const [requestId, { begun }] of Array.from(this.byId)) {
      const outcome = outcomeOf(begun)
      if (outcome !== undefined) this.end(requestId, outcome)
    }
  }
}
