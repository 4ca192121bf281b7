/**
 * The leader's part of forwarding: proposes the commands that other nodes have forwarded, and replies to
 * them. `Forwarding` describes the messages.
 *
 * Under load, a command waits in a queue until the log has capacity, which is called _admission_. Meanwhile
 * the receiver tells the sender that the command is not lost, and drops the command if its caller gives up or
 * the connection breaks.
 */
import * as Effect from "effect/Effect"
import type * as Tracer from "effect/Tracer"
import type { Reason } from "../errors/Reason.ts"
import { OutcomeUnknown } from "../errors/Unavailable.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { ForwardOutcome, ForwardProposal, RaftMessage } from "../model/RaftMessage.ts"
import * as Spans from "../model/Spans.ts"
import type { Term } from "../model/Term.ts"
import type { ForwardDedup } from "./ForwardDedup.ts"
import { notAccepted, type ReasonCodec } from "./ForwardReasons.ts"
import type { Applied, Proposal } from "./Proposals.ts"

/** What an application needs to provide so that commands can be forwarded. */
export interface ForwardingApplication extends ReasonCodec {
  /**
   * On the leader: checks and proposes a command forwarded by `from`, and waits for its encoded reply.
   * `caller` is the tracing span of the call on the sender.
   */
  readonly serve: (
    proposal: Proposal,
    from: NodeId,
    caller: Tracer.AnySpan | undefined
  ) => Effect.Effect<Applied<Uint8Array>, Reason>
}

export interface Options {
  /** The request timeout. */
  readonly timeoutMillis: number
  readonly dedup: ForwardDedup
  readonly currentTerm: () => Term
  readonly isLeader: () => boolean
  /** Whether a node is a member. Commands are only accepted from members. */
  readonly isMember: (id: NodeId) => boolean
  /** Starts a fiber in the Scope of the node. */
  readonly runFork: (effect: Effect.Effect<void>) => void
  /** Returns `false` if the message was dropped before it was sent. */
  readonly send: (to: NodeId, message: RaftMessage) => boolean
}

/** After this many bytes of a follower's commands, the leader tells it that they have arrived. */
const reportEveryBytes = 32 * 1024

export const make = (options: Options) => {
  /**
   * For each peer, its commands that have had to wait for admission and have no reply yet, in the order in
   * which they began to wait. A request id is mapped to the function that drops the command.
   */
  const queued = new Map<NodeId, Map<number, () => void>>()
  /**
   * For each peer, the bytes of its commands that have arrived and count towards the next report (see
   * `reportEveryBytes`).
   */
  const unreportedBytes = new Map<NodeId, number>()
  /** When `reportQueued` last sent its reports. */
  let reportedMillis = Number.NEGATIVE_INFINITY

  const onProposal = (from: NodeId, message: ForwardProposal, application: ForwardingApplication): void => {
    const { kind, machine, payload, requestId, term } = message
    const onFailure = (reason: Reason): void => {
      reply(from, requestId, { _tag: "Failed", reason: application.encodeReason(reason) })
    }
    const onSuccess = (applied: Applied<Uint8Array>): void => {
      const isSent = reply(from, requestId, { _tag: "Applied", ...applied })
      if (!isSent) onFailure(replyNotSent(applied))
    }
    // The queue calls this if the command has to wait for admission.
    const onWait = (abandon: () => void): void => {
      if (!queued.has(from)) queued.set(from, new Map())
      queued.get(from)!.set(requestId, abandon)
    }

    const currentTerm = options.currentTerm()
    const decision = options.dedup.check({ from, requestId, term, currentTerm, isLeader: options.isLeader() })
    if (decision === "Ignore") return
    // A refused command must stay refused, because its sender may retry it under a new id. If the sender is
    // not a member, it may have become one by the time a duplicate arrives. So membership is checked only
    // after `dedup` has recorded the command, and the duplicate is ignored.
    if (decision === "Refuse" || !options.isMember(from)) return onFailure(notAccepted)
    reportArrival(from, message)
    const caller = Spans.fromTraceParent(message.traceParent)
    const served = application.serve({ kind, machine, payload, onWait }, from, caller)
    options.runFork(Effect.match(served, { onSuccess, onFailure }))
  }

  /** Returns `false` if the transport dropped the reply. */
  const reply = (to: NodeId, requestId: number, outcome: ForwardOutcome): boolean => {
    queued.get(to)?.delete(requestId)
    return options.send(to, { _tag: "ForwardReply", term: options.currentTerm(), requestId, outcome })
  }

  /**
   * Sends a `ForwardQueued` for every `reportEveryBytes` that arrive from a follower. Its `ForwardAdmission`
   * limits the bytes on the link, so it needs to know what has arrived. If it had to wait for the replies, a
   * slow disk would look like a full link.
   */
  const reportArrival = (from: NodeId, { payload, requestId, term }: ForwardProposal): void => {
    const bytes = (unreportedBytes.get(from) ?? 0) + payload.byteLength
    unreportedBytes.set(from, bytes % reportEveryBytes)
    if (bytes >= reportEveryBytes) options.send(from, { _tag: "ForwardQueued", term, requestId })
  }

  /** The caller has given up, so its command is dropped if it is still waiting for admission. */
  const onAbandoned = (from: NodeId, requestId: number): void => {
    const abandon = queued.get(from)?.get(requestId)
    queued.get(from)?.delete(requestId)
    abandon?.()
  }

  return {
    onProposal,
    onAbandoned,
    /**
     * The connection to a peer broke. The peer fails its calls when it notices, so nobody waits for its
     * commands.
     */
    onPeerLost: (peer: NodeId) => {
      for (const requestId of Array.from(queued.get(peer)?.keys() ?? [])) onAbandoned(peer, requestId)
    },
    /**
     * Called each time the node has handled a batch of events. At most three times per request timeout, it
     * tells each follower that its oldest queued command is still here, so that the follower keeps waiting.
     */
    reportQueued: (nowMillis: number) => {
      if (nowMillis - reportedMillis < options.timeoutMillis / 3) return
      reportedMillis = nowMillis
      for (const [peer, commands] of queued) {
        const [requestId] = commands.keys()
        if (requestId !== undefined)
          options.send(peer, { _tag: "ForwardQueued", term: options.currentTerm(), requestId })
      }
    }
  }
}

/** Sent in place of a reply that is too large for the transport, so that the sender is not left waiting. */
const replyNotSent = ({ index, reply, term }: Applied<Uint8Array>): OutcomeUnknown => {
  const detail = `the leader applied the command, but could not send its reply of ${reply.byteLength} bytes`
  return new OutcomeUnknown({ index, term, detail })
}
