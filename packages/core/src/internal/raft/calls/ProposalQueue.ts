/**
 * The commands that wait at a leader: for room in its log (see `node/LogAdmission`), or for the evaluator of a SQL machine.
 * They have had no effect, so a command whose caller has left is dropped, and one that has waited for too long is refused.
 */
import * as Deferred from "effect/Deferred"
import { Overloaded, type RaftErrorReason } from "../../../RaftError.ts"
import type { ResolvedConfig } from "../model/ResolvedConfig.ts"
import { AdmissionQueue, type Place } from "./AdmissionQueue.ts"
import type { TimedCalls } from "./PendingCalls.ts"
import type { PendingProposal } from "./Proposals.ts"

export interface QueueingNode {
  readonly config: ResolvedConfig
  readonly nowMillis: () => number
  /** Fails proposals that are not in the log. With `cause`, the warning says why they have waited. */
  readonly refuse: (
    proposals: ReadonlyArray<PendingProposal>,
    reason: RaftErrorReason,
    cause?: () => string
  ) => void
}

export type Waiting = Place<PendingProposal>

/**
 * A renewal goes to the front, because a rush must not cost the sessions and leases of those who are already there. Each
 * ordinary command that starts allows this many renewals to pass, so that a flood of renewals cannot starve the others.
 */
const renewalsPerCommand = 4
const maxRenewalsAtOnce = 512

/** The answer for a remote caller that has given up. Nobody reads it, but the protocol has an answer for each request. */
export const callerGaveUp = new Overloaded({ bound: "callerPatience", limit: 0 })

/** The cause of a long queue while the log advances. */
export const describeRush = (millisPerCommand: number): string =>
  `More commands arrive than this leader can serve. A handler takes about ${Number(millisPerCommand.toPrecision(2))} ms. ` +
  "Send fewer commands, make them cheaper, or give the nodes more CPU time"

export class ProposalQueue implements TimedCalls {
  /** The number of waiting commands. */
  size = 0
  private readonly node: QueueingNode
  private readonly describeCause: () => string
  private readonly queue: AdmissionQueue<PendingProposal>
  /** Renewals, and commands that were taken and have come back. */
  private readonly front: Array<Waiting> = []
  private renewalsLeft = maxRenewalsAtOnce
  private bytes = 0

  /** `describeCause` tells the operator what the commands wait for. */
  constructor(node: QueueingNode, describeCause: () => string) {
    this.node = node
    this.describeCause = describeCause
    this.queue = new AdmissionQueue(node.config.requestTimeoutMillis)
  }

  /** Adds a proposal, or returns why it is refused. */
  add(proposal: PendingProposal): RaftErrorReason | undefined {
    const { config, nowMillis } = this.node
    const mayPass = proposal.isRenewal === true && this.renewalsLeft > 0
    if (!mayPass && this.bytes >= config.maxUncommittedBytes)
      return new Overloaded({ bound: "maxUncommittedBytes", limit: config.maxUncommittedBytes })
    if (!mayPass && this.size >= config.maxQueuedRequests)
      return new Overloaded({ bound: "maxQueuedRequests", limit: config.maxQueuedRequests })
    const place = this.queue.add(proposal, nowMillis())
    this.size += 1
    this.bytes += proposal.payload.byteLength
    if (mayPass) {
      this.renewalsLeft -= 1
      this.queue.remove(place)
      this.front.push(place)
    } else {
      proposal.onAbandoned = () => this.onAbandoned(place)
      proposal.onWait?.(proposal.onAbandoned)
    }
    return undefined
  }

  /** Removes the command that is next. Without `hasRoom`, only one that may pass the others. */
  take(hasRoom = true): Waiting | undefined {
    while (this.front.length > 0) {
      const place = this.front.shift()!
      this.release(place.call)
      if (!Deferred.isDoneUnsafe(place.call.outcome)) return place
    }
    const place = hasRoom ? this.queue.take() : undefined
    if (place === undefined) return undefined
    this.release(place.call)
    this.queue.onAnswered()
    this.renewalsLeft = Math.min(maxRenewalsAtOnce, this.renewalsLeft + renewalsPerCommand)
    return place
  }

  /** A command that was taken has had no effect, and is next again. */
  putBack(place: Waiting): void {
    this.front.splice(this.front.findLastIndex(({ id }) => id < place.id) + 1, 0, place)
    this.size += 1
    this.bytes += place.call.payload.byteLength
  }

  /**
   * While callers give up, refuses the older commands. Call it before `take`. The request timeout is left to the node's timer,
   * which does not count the node's own pauses.
   */
  shed(): void {
    if (this.size === 0) return
    const nowMillis = this.node.nowMillis()
    if (this.queue.waitLimitMillis(nowMillis) < this.node.config.requestTimeoutMillis)
      this.refuseOverdue(nowMillis)
  }

  private refuseOverdue(nowMillis: number): void {
    const overdue = this.queue.takeOverdue(nowMillis)
    const timeoutMillis = this.node.config.requestTimeoutMillis
    while (this.front.length > 0 && nowMillis - this.front[0]!.arrivedMillis >= timeoutMillis)
      overdue.push(this.front.shift()!.call)
    if (overdue.length === 0) return
    const limit = Math.round(this.queue.waitLimitMillis(nowMillis))
    this.refuse(overdue, new Overloaded({ bound: "commandWaitMillis", limit }))
  }

  refuseAll(reason: RaftErrorReason): void {
    const all = this.front.splice(0).map(({ call }) => call)
    for (let place = this.queue.take(); place !== undefined; place = this.queue.take()) all.push(place.call)
    this.refuse(all, reason)
  }

  oldestMillis(): number | undefined {
    const [first, second] = [this.front[0]?.arrivedMillis, this.queue.peek()?.arrivedMillis]
    return first === undefined ? second : Math.min(first, second ?? first)
  }

  expire(sinceMillis: number): void {
    this.refuseOverdue(sinceMillis + this.node.config.requestTimeoutMillis)
  }

  private onAbandoned(place: Waiting): void {
    // A call counts as lost only once, however often its client says so.
    if (place.call.onAbandoned === undefined) return
    place.call.onAbandoned = undefined
    if (this.queue.onAbandoned(place, this.node.nowMillis())) this.refuse([place.call], callerGaveUp)
    this.shed()
  }

  /** The counts are updated first, because a refusal runs its caller, which may add its next command. */
  private refuse(proposals: ReadonlyArray<PendingProposal>, reason: RaftErrorReason): void {
    for (const proposal of proposals) this.release(proposal)
    if (proposals.length > 0) this.node.refuse(proposals, reason, this.describeCause)
  }

  private release({ payload }: PendingProposal): void {
    this.size -= 1
    this.bytes -= payload.byteLength
  }
}
