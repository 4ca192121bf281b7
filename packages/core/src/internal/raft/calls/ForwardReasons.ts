/**
 * How the reason for the failure of a forwarded command travels from the leader back to the follower that
 * sent the command (see `Forwarding`). It travels as text, in a `ForwardReply`.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { rememberLast } from "../../util/RememberLast.ts"
import type { Reason } from "../errors/Reason.ts"
import { NotLeader, OutcomeUnknown } from "../errors/Unavailable.ts"

/**
 * Converts a reason to and from that text. The application provides the codec, because only it knows both its
 * own reasons and Raft's. Neither function may throw.
 */
export interface ReasonCodec {
  readonly encodeReason: (reason: Reason) => string
  readonly decodeReason: (text: string) => Reason
}

/** The command is definitely not in the log, so the sender can try again. */
export const notAccepted = new NotLeader({ leader: null })

/**
 * Makes an application's {@link ReasonCodec}. `reasons` is the Schema of the reasons that a leader may send.
 *
 * `isNodeFault` says whether a reason is about the leader itself, for example that it has stopped. Such a
 * reason is not passed on, because it is not true of the sender's node. If the command had no effect, the
 * sender gets `NotLeader` instead, so that it tries the next leader. Otherwise it gets `OutcomeUnknown`.
 */
export const makeReasonCodec = <Known extends Reason, Encoded>(
  reasons: Schema.Codec<Known, Encoded>,
  isNodeFault: (reason: Reason) => boolean
) => {
  const json = Schema.fromJsonString(Schema.toCodecJson(reasons))
  const toJson = Schema.encodeUnknownSync(json)
  const fromJson = Schema.decodeUnknownOption(json)
  const forSender = (reason: Reason): Reason => {
    if (!isNodeFault(reason) || reason._tag === "NotLeader" || reason._tag === "OutcomeUnknown") return reason
    return reason.outcome === "none"
      ? notAccepted
      : new OutcomeUnknown({ detail: `the leader has stopped: ${reason.message}` })
  }
  return {
    /**
     * Both functions remember their last result. Under overload, thousands of commands in a row are refused
     * for the same reason, and a refusal must be cheap.
     */
    encodeReason: rememberLast((reason: Reason): string => toJson(forSender(reason))),
    /**
     * The leader may run a newer binary, with reasons that this one does not know. We cannot tell from such a
     * reason whether the command had an effect.
     */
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
