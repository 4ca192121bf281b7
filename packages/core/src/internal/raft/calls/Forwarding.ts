/**
 * Forwards commands to the leader, and handles commands that other nodes have forwarded.
 *
 * This is not part of consensus: the leader treats a forwarded command like one of its own clients' commands.
 * If no reply arrives, the command may or may not have reached the leader, so the call fails with
 * `OutcomeUnknown`. When a caller gives up, the leader is told, so that it can drop a command that is still
 * waiting for admission.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Tracer from "effect/Tracer"
import { rememberLast } from "../../util/RememberLast.ts"
import type { Reason } from "../errors/Reason.ts"
import { NotLeader, OutcomeUnknown } from "../errors/Unavailable.ts"
import type { NodeId } from "../model/NodeId.ts"
import type {
  ForwardAbandoned,
  ForwardOutcome,
  ForwardProposal,
  ForwardQueued,
  ForwardReply,
  RaftMessage
} from "../model/RaftMessage.ts"
import * as Spans from "../model/Spans.ts"
import type { Term } from "../model/Term.ts"
import type { ForwardAdmission } from "./ForwardAdmission.ts"
import type { ForwardDedup } from "./ForwardDedup.ts"
import { PendingCalls } from "./PendingCalls.ts"
import type { Applied, ExplainWait, ForwardingNode, Proposal } from "./Proposals.ts"

/** What an application needs to provide so that commands can be forwarded. */
export interface ForwardingApplication {
  /**
   * On the leader: checks and proposes a command forwarded by `from`, and waits for its encoded reply.
   * `caller` is the span of that call.
   */
  readonly serve: (
    proposal: Proposal,
    from: NodeId,
    caller: Tracer.AnySpan | undefined
  ) => Effect.Effect<Applied<Uint8Array>, Reason>
  /**
   * The application encodes reasons, because only it knows both its own and Raft's. Neither function throws.
   */
  readonly encodeReason: (reason: Reason) => string
  readonly decodeReason: (text: string) => Reason
}

/**
 * Encodes the `reasons` for which a leader fails a forwarded command. If the fault is the leader's own, the
 * sender gets `NotLeader` when the outcome is `"none"`, so that it tries the next leader, and otherwise
 * `OutcomeUnknown`.
 */
export const makeReasonCodec = <Known extends Reason, Encoded>(
  reasons: Schema.Codec<Known, Encoded>,
  isNodeFault: (reason: Reason) => boolean
) => {
  const json = Schema.fromJsonString(Schema.toCodecJson(reasons))
  const [toJson, fromJson] = [Schema.encodeUnknownSync(json), Schema.decodeUnknownOption(json)]
  const forSender = (reason: Reason): Reason => {
    if (!isNodeFault(reason) || reason._tag === "NotLeader" || reason._tag === "OutcomeUnknown") return reason
    return reason.outcome === "none"
      ? notAccepted
      : new OutcomeUnknown({ detail: `the leader has stopped: ${reason.message}` })
  }
  return {
    /**
     * Under overload, thousands of commands in a row are refused for the same reason, and a refusal must be
     * cheap.
     */
    encodeReason: rememberLast((reason: Reason): string => toJson(forSender(reason))),
    /** The leader may run a newer binary, with reasons that this one does not know. */
    decodeReason: rememberLast((text: string): Known | OutcomeUnknown =>
      Option.getOrElse(
        fromJson(text),
        () =>
          new OutcomeUnknown({
            detail: `the leader gave a reason that this version does not know: ${text.slice(0, 200)}`
          })
      )
    )
  }
}

/** A message that does not concern the rules. */
export type ForwardingMessage = ForwardProposal | ForwardAbandoned | ForwardQueued | ForwardReply

export const isForwardingMessage = (message: RaftMessage): message is ForwardingMessage =>
  message._tag.startsWith("Forward")

/** How often a leader tells a follower which commands have arrived (see `ForwardAdmission`). */
const reportEveryBytes = 32 * 1024

interface ForwardedCommand {
  readonly leader: NodeId
  readonly sentMillis: number
  readonly hasRemoteCaller: boolean
  readonly outcome: Deferred.Deferred<Applied<Uint8Array>, Reason>
}

export const make = (options: {
  readonly nowMillis: () => number
  readonly timeoutMillis: number
  readonly firstRequestId: number
  readonly admission: ForwardAdmission
  readonly dedup: ForwardDedup
  readonly currentTerm: () => Term
  readonly isLeader: () => boolean
  /** Whether this node is being removed. The leader would disconnect before it has replied. */
  readonly isLeaving: () => boolean
  /** Whether a node is a member. Commands are only accepted from members. */
  readonly isMember: (id: NodeId) => boolean
  /** Starts a fiber in the Scope of the node. */
  readonly runFork: (effect: Effect.Effect<void>) => void
  readonly send: (to: NodeId, message: RaftMessage) => boolean
  readonly explainWait: ExplainWait
}) => {
  const waiting = new PendingCalls<ForwardedCommand>(options.firstRequestId)
  /**
   * On the leader: each peer's commands that had to wait for admission, with the functions that drop them.
   */
  const queued = new Map<NodeId, Map<number, () => void>>()
  const unreportedBytes = new Map<NodeId, number>()
  /**
   * When the leader last answered the oldest command, or reported that it is still queued. Timeouts start no
   * earlier than this: a leader that is working through its queue is slow, not dead, and will itself refuse
   * commands that wait too long.
   */
  let progressMillis = Number.NEGATIVE_INFINITY
  let reportedMillis = Number.NEGATIVE_INFINITY
  /** Set once this node forwards nothing more. */
  let refusal: Reason | undefined

  /**
   * Forwards a command to the leader of `term`, and waits for the outcome or the timeout. That node must
   * already be the leader in `term`: a candidate would refuse the command, but could accept a duplicate of
   * the message after winning.
   */
  const forward: ForwardingNode["forward"] = Effect.fnUntraced(function* (leader, term, proposal, caller) {
    const { kind, machine, payload } = proposal
    const transfer = options.admission.tryBegin(payload) ?? (yield* options.admission.awaitCapacity(proposal))
    const outcome = yield* Deferred.make<Applied<Uint8Array>, Reason>()
    // The node may have stopped since the caller last checked, and then nothing would ever complete this
    // call.
    if (refusal !== undefined || options.isLeaving()) {
      options.admission.reset()
      return yield* Effect.fail(refusal ?? notAccepted)
    }
    // Registered first, because with an in-memory transport the reply may arrive before `send` returns.
    const requestId = waiting.add({
      leader,
      sentMillis: options.nowMillis(),
      hasRemoteCaller: proposal.onWait !== undefined,
      outcome
    })
    transfer.requestId = requestId
    const message: ForwardProposal = { _tag: "ForwardProposal", term, requestId, kind, machine, payload }
    const traceParent = Spans.toTraceParent(caller ?? Spans.current())
    const isSent = options.send(leader, traceParent === undefined ? message : { ...message, traceParent })
    if (!isSent) options.admission.forget(transfer)
    let mayAbandon = isSent
    const abandon = (): void => {
      if (!mayAbandon || Deferred.isDoneUnsafe(outcome)) return
      mayAbandon = false
      options.send(leader, { _tag: "ForwardAbandoned", term, requestId })
    }
    // A remote caller that gives up still gets the leader's answer, because only that tells the outcome.
    proposal.onWait?.(abandon)
    // A message that was dropped before it was sent definitely had no effect.
    return yield* Effect.ensuring(
      isSent ? Deferred.await(outcome) : Effect.fail(notAccepted),
      Effect.sync(() => {
        waiting.take(requestId)
        abandon()
        // `finish` may be waiting for a command whose caller has left.
        Deferred.doneUnsafe(outcome, Effect.interrupt)
      })
    )
  })

  /** Only a reply from the node to which the command was sent counts. */
  const onReply = (
    from: NodeId,
    { outcome, requestId }: ForwardReply,
    application: ForwardingApplication
  ): void => {
    const command = waiting.get(requestId)
    if (command?.leader !== from) return
    if (waiting.size > 1 && waiting.oldest() === command) progressMillis = options.nowMillis()
    Deferred.doneUnsafe(
      command.outcome,
      outcome._tag === "Applied"
        ? Effect.succeed(outcome)
        : Effect.fail(application.decodeReason(outcome.reason))
    )
  }

  const onRequest = (from: NodeId, message: ForwardProposal, application: ForwardingApplication): void => {
    const { kind, machine, payload, requestId, term } = message
    const failed = (reason: Reason): ForwardOutcome => ({
      _tag: "Failed",
      reason: application.encodeReason(reason)
    })
    const reply = (outcome: ForwardOutcome): boolean =>
      options.send(from, { _tag: "ForwardReply", term: options.currentTerm(), requestId, outcome })
    const onWait = (abandon: () => void): void => {
      if (!queued.has(from)) queued.set(from, new Map())
      queued.get(from)!.set(requestId, abandon)
    }
    const resolve = (outcome: ForwardOutcome): void => {
      queued.get(from)?.delete(requestId)
      if (!reply(outcome) && outcome._tag === "Applied") reply(failed(withoutReply(outcome)))
    }
    const [currentTerm, isLeader] = [options.currentTerm(), options.isLeader()]
    const decision = options.dedup.check({ from, requestId, term, currentTerm, isLeader })
    if (decision === "Ignore") return
    // A refused command must stay refused. The sender may have become a member by the time a duplicate
    // arrives, so membership is checked after the command has been recorded.
    if (decision === "Refuse" || !options.isMember(from)) return resolve(failed(notAccepted))
    const bytes = (unreportedBytes.get(from) ?? 0) + payload.byteLength
    unreportedBytes.set(from, bytes % reportEveryBytes)
    if (bytes >= reportEveryBytes) options.send(from, { _tag: "ForwardQueued", term, requestId })
    return options.runFork(
      Effect.match(
        application.serve(
          { kind, machine, payload, onWait },
          from,
          Spans.fromTraceParent(message.traceParent)
        ),
        {
          onSuccess: (applied) => resolve({ _tag: "Applied", ...applied }),
          onFailure: (reason) => resolve(failed(reason))
        }
      )
    )
  }

  const onAbandoned = (from: NodeId, requestId: number): void => {
    const abandon = queued.get(from)?.get(requestId)
    queued.get(from)?.delete(requestId)
    abandon?.()
  }

  const failUnknown = ({ leader, outcome }: ForwardedCommand): void =>
    void Deferred.doneUnsafe(outcome, Effect.fail(noReply(leader)))

  const failOverdue = ({ leader, outcome }: ForwardedCommand): void =>
    void Deferred.doneUnsafe(outcome, Effect.fail(options.explainWait(noReply(leader))))

  return {
    forward,
    /** Times out the commands that were sent at `sinceMillis` or earlier. */
    expire: (sinceMillis: number) => {
      // The ids are in the order in which the commands were sent.
      if (progressMillis <= sinceMillis)
        waiting.takeWhile(({ sentMillis }) => sentMillis <= sinceMillis).forEach(failOverdue)
    },
    /** When the oldest pending command's timeout started. */
    oldestMillis: () => {
      const oldest = waiting.oldest()
      return oldest && Math.max(oldest.sentMillis, progressMillis)
    },
    onMessage: (from: NodeId, message: ForwardingMessage, application: ForwardingApplication) => {
      if (message._tag === "ForwardProposal") return onRequest(from, message, application)
      if (message._tag === "ForwardAbandoned") return onAbandoned(from, message.requestId)
      options.admission.onArrived(message.requestId)
      if (message._tag === "ForwardReply") onReply(from, message, application)
      // The reported command's caller may have left by now. If we are waiting for an older command, a message
      // was lost.
      else if (waiting.oldest()?.leader === from && message.requestId <= waiting.oldestId)
        progressMillis = options.nowMillis()
    },
    /**
     * Runs on the leader after each turn. Periodically tells followers that their commands are still queued,
     * so that they keep waiting.
     */
    reportQueued: (nowMillis: number) => {
      if (nowMillis - reportedMillis < options.timeoutMillis / 3) return
      reportedMillis = nowMillis
      for (const [peer, commands] of queued) {
        const [requestId] = commands.keys()
        if (requestId !== undefined)
          options.send(peer, { _tag: "ForwardQueued", term: options.currentTerm(), requestId })
      }
    },
    /** The connection to a peer broke: the outcome of all commands that were forwarded to it is unknown. */
    onPeerLost: (peer: NodeId) => {
      options.admission.onPeerLost(peer)
      waiting.takeWhere(({ leader }) => leader === peer).forEach(failUnknown)
      // The peer does the same, so it is no longer waiting for any of its commands.
      for (const requestId of Array.from(queued.get(peer)?.keys() ?? [])) onAbandoned(peer, requestId)
    },
    /**
     * `next` has replaced a silent leader: the outcome of all commands that were forwarded to others is
     * unknown.
     */
    onFailover: (next: NodeId) => waiting.takeWhere(({ leader }) => leader !== next).forEach(failUnknown),
    /** The leader has fallen silent. This node may be cut off, and remote callers can try another. */
    onLeaderSilent: () => waiting.takeWhere(({ hasRemoteCaller }) => hasRemoteCaller).forEach(failUnknown),
    /** Refuses further commands for this reason, and waits for the outcomes of those that were sent. */
    finish: (reason: Reason): Effect.Effect<void> =>
      Effect.suspend(() => {
        refusal ??= reason
        options.admission.reset()
        return Effect.forEach(waiting.values(), ({ outcome }) => Effect.exit(Deferred.await(outcome)), {
          discard: true
        })
      }),
    /** Called when the node stops: fails all calls, and stops forwarding. */
    failAll: () => {
      refusal = notAccepted
      options.admission.reset()
      waiting.takeWhile(() => true).forEach(failUnknown)
    },
    /** The number of commands awaiting a reply. */
    size: () => waiting.size
  }
}

/** Sent in place of a reply that is too large for the transport, so that the sender is not left waiting. */
const withoutReply = ({ index, reply, term }: Applied<Uint8Array>): OutcomeUnknown => {
  const detail = `the leader applied the command, but could not send its reply of ${reply.byteLength} bytes`
  return new OutcomeUnknown({ index, term, detail })
}

/** The command is definitely not in the log, so the sender can try again. */
const notAccepted = new NotLeader({ leader: null })

const noReply = (leader: NodeId) =>
  new OutcomeUnknown({ detail: `the command was forwarded to ${leader}, which did not reply` })
