/**
 * A connection to a node, with the calls that were sent on it. Each answer completes the `Deferred` of its
 * call.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import {
  type ClientAnswer,
  type ClientRequest,
  type ConnectionHandler,
  type FailedAnswer,
  isProposalRequest,
  type ServerHandshake
} from "../ports/RaftClientTransport.ts"
import {
  CommandTooLarge,
  fromReason,
  InvalidQuery,
  type NotLeader,
  OutcomeUnknown,
  QueryStalled,
  type SpecificReason,
  ShuttingDown
} from "../../../RaftError.ts"
import { isNodeFault } from "../../machines/errors/Reasons.ts"
import { PendingCalls } from "../../raft/calls/PendingCalls.ts"
import * as Envelope from "../../machines/model/Envelope.ts"
import type { Departure, Endpoints } from "./Endpoints.ts"
import type { History, Spare } from "./Spares.ts"
import { Kind } from "../../machines/model/EntryKinds.ts"

export interface Call {
  /** Creates the request with its id on the connection. */
  readonly request: (id: number) => ClientRequest
  /** Whether it changes nothing, so that it can be retried after a node has failed. */
  readonly isQuery: boolean
  /** The outcome of the current attempt. */
  answer: Deferred.Deferred<Uint8Array, SpecificReason>
  /** It was sent and not answered yet. */
  isSent: boolean
  /** The connection on which it was last sent, and its id there. */
  connection?: Connection | undefined
  requestId?: number
}

/** Why a connection takes no more calls, and where they should go instead, if that is known. */
export interface Retirement extends Departure {
  readonly leaderAt?: string | null
  /** The node works, so the connection becomes a spare instead of being closed. */
  readonly isReusable?: boolean
}

/** Why a request is too large for the node, or `undefined`. */
export const checkRequestSize = (
  request: ClientRequest,
  { maxCommandBytes: maxBytes }: ServerHandshake
): CommandTooLarge | InvalidQuery | undefined => {
  const bytes = sizeOf(request)
  if (bytes <= maxBytes) return undefined
  return isProposalRequest(request)
    ? new CommandTooLarge({ bytes, maxBytes })
    : new InvalidQuery({
        detail: `it takes ${bytes} bytes; at most ${maxBytes} are allowed (maxCommandBytes)`
      })
}

const sizeOf = (request: ClientRequest): number => {
  switch (request._tag) {
    case "Propose":
      return request.command.byteLength
    case "Session":
      return Envelope.findCommand({ kind: Kind.Session, payload: request.record })?.byteLength ?? 0
    case "Query":
      return request.query.byteLength
    case "Subscribe":
    case "Update":
      return request.request.byteLength
    default:
      return 0
  }
}

export class Connection implements ConnectionHandler {
  readonly endpoint: string
  /** Completes when the connection takes no more calls. It stays open until the pending ones are answered. */
  readonly retired = Deferred.makeUnsafe<Retirement>()
  /** Closed from a call that could not be sent until the next answers. */
  readonly hasCapacity = Latch.makeUnsafe(true)
  /** Open while calls are unanswered. */
  readonly isBusy = Latch.makeUnsafe(false)
  /** Opened by every answer. */
  readonly hasAnswered = Latch.makeUnsafe(false)
  /** Whether a call has succeeded. */
  hasServed = false
  /** What the node has said about itself. */
  readonly handshake: ServerHandshake
  readonly history: History
  /** Opened when the node names another leader, and the client stays. */
  readonly isRedirected: Latch.Latch
  /**
   * Set when the client stays after a redirect: its last call before that, and whether a later command has
   * succeeded.
   */
  private stay: { readonly afterId: number; hasForwarded: boolean } | undefined
  private readonly endpoints: Endpoints
  private isReusable = true
  /** Includes calls whose caller has left, because they count for the node's `maxClientRequests`. */
  private readonly pending = new PendingCalls<Call>()
  /** `undefined` once it was closed or released. */
  private wire: Spare | undefined
  private lastId = 0
  /**
   * Whether the client needs no particular node, and so leaves one whose release does not understand a query.
   */
  private readonly takesAnyNode: boolean

  constructor(wire: Spare, endpoints: Endpoints, takesAnyNode = false) {
    this.endpoints = endpoints
    this.history = wire.history
    this.isRedirected = Latch.makeUnsafe(wire.history.redirect !== undefined)
    this.takesAnyNode = takesAnyNode
    this.endpoint = wire.endpoint
    this.wire = wire
    this.handshake = wire.handshake
    wire.claim(this)
  }

  /**
   * Sends a call; `false` if it was certainly not sent. If it is too large, it fails as if the node had
   * refused it.
   */
  send(call: Call): boolean {
    const wire = Deferred.isDoneUnsafe(this.retired) ? undefined : this.wire
    if (wire === undefined || this.pending.size >= wire.handshake.maxClientRequests) {
      this.hasCapacity.closeUnsafe()
      return false
    }
    const id = (this.lastId = this.pending.add(call))
    // Ids in messages have 32 bits.
    const request = call.request(id >>> 0)
    const excess = checkRequestSize(request, wire.handshake)
    if (excess === undefined && wire.send(request)) {
      call.isSent = true
      call.connection = this
      call.requestId = id
      this.isBusy.openUnsafe()
      return true
    }
    this.pending.take(id)
    if (excess !== undefined) Deferred.doneUnsafe(call.answer, Effect.fail(excess))
    else this.retire({ problem: `the connection to ${this.endpoint} is closing`, state: "Down" })
    return excess !== undefined
  }

  /** Tells the node that the caller has given up. The call stays pending until the node has answered it. */
  abandon(call: Call): void {
    call.connection = undefined
    if (this.pending.get(call.requestId!) === call)
      this.wire?.send({ _tag: "Abandon", id: call.requestId! >>> 0 })
  }

  /** Takes no more calls. */
  retire(retirement: Retirement): void {
    this.isReusable &&= retirement.isReusable === true
    Deferred.doneUnsafe(this.retired, Effect.succeed(retirement))
    this.checkIdle()
  }

  onAnswers(answers: ReadonlyArray<ClientAnswer>): void {
    for (const answer of answers) {
      // Streams have connections of their own.
      if (answer._tag === "Item" || answer._tag === "End") continue
      // The last id with these lower 32 bits.
      const id = this.lastId - ((this.lastId - answer.id) >>> 0)
      const call = this.pending.take(id)
      if (call === undefined) continue
      call.isSent = false
      if (answer._tag === "Done") {
        this.hasServed = true
        if (this.stay !== undefined && !call.isQuery) this.stay.hasForwarded = true
      }
      // Before the caller continues, because it may send its next call at once.
      else if (answer.reason._tag === "NotLeader") this.onNotLeader(id, answer.reason, answer)
      else if (isNodeFault(answer.reason) || (this.takesAnyNode && answer.reason._tag === "ApiMismatch"))
        this.retire(retirementOf(answer))
      const outcome = answer._tag === "Done" ? Effect.succeed(answer.bytes) : Effect.fail(answer.reason)
      Deferred.doneUnsafe(call.answer, outcome)
    }
    this.hasAnswered.openUnsafe()
    this.hasCapacity.openUnsafe()
    this.checkIdle()
  }

  /**
   * Follows a redirect if that can work. Otherwise the client stays, and the node forwards the calls that are
   * sent again. A node that refuses those too has a new leader, or is too old to forward.
   */
  private onNotLeader(id: number, { isTransferring, leader }: NotLeader, answer: FailedAnswer): void {
    const { endpoints, history, stay } = this
    if (leader !== null) history.redirect = { leader, leaderAt: answer.leaderAt }
    if (Deferred.isDoneUnsafe(this.retired) || (stay !== undefined && id <= stay.afterId)) return
    if (leader === null || stay?.hasForwarded === false) {
      history.deadEnds += 1
      if (leader !== null) endpoints.isLeaderHidden = false
    } else if (
      !this.takesAnyNode &&
      isTransferring !== true &&
      !endpoints.leaveFor(answer.leaderAt, this.endpoint)
    ) {
      this.stay = { afterId: this.lastId, hasForwarded: false }
      this.isRedirected.openUnsafe()
      return
    }
    // Behind a load balancer, only a new connection can lead to another node. With more endpoints that is
    // less likely, and dialling again costs the nodes time during an election.
    this.retire({ ...retirementOf(answer), isReusable: history.deadEnds < endpoints.configured.length })
  }

  onLost(detail: string, options?: Parameters<ConnectionHandler["onLost"]>[1]): void {
    const problem = `the connection to ${this.endpoint} was lost: ${detail}`
    if (options?.isEvicted !== true) return this.close(problem, options?.isSilent)
    this.retire({ problem, state: "Declined" })
    // The router sends a call again after this reason, also a command.
    const refusal = Effect.fail(new ShuttingDown())
    const calls = this.pending.takeWhere(() => true)
    for (const call of calls) call.isSent = false
    for (const call of calls) Deferred.doneUnsafe(call.answer, refusal)
    this.checkIdle()
  }

  /**
   * Closes the connection without waiting for answers. If the node `isSilent`, one of the queries may be
   * blocking it.
   */
  close(problem: string, isSilent = false): void {
    this.retire({ problem, state: "Down" })
    const unknown = Effect.fail(new OutcomeUnknown({ detail: problem }))
    const ofQuery = isSilent ? Effect.fail(new QueryStalled({ detail: problem })) : unknown
    for (const { answer, isQuery } of this.pending.takeWhere(() => true))
      Deferred.doneUnsafe<Uint8Array, SpecificReason>(answer, isQuery ? ofQuery : unknown)
    this.checkIdle()
  }

  private checkIdle(): void {
    if (this.pending.size > 0) return
    this.isBusy.closeUnsafe()
    if (!Deferred.isDoneUnsafe(this.retired)) return
    const { wire } = this
    this.wire = undefined
    if (this.isReusable) wire?.release()
    else wire?.close()
  }
}

const retirementOf = ({ leaderAt, reason }: FailedAnswer): Retirement => ({
  // It may become the detail of a later `OutcomeUnknown`, which must not repeat this one.
  problem: reason._tag === "OutcomeUnknown" ? reason.detail : fromReason(reason).message,
  state: reason._tag === "NotLeader" && reason.leader === null ? "Leaderless" : "Declined",
  leaderAt
})
